//go:build e2e

package features

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"weir/cmd/weir/internal/command/load/rtcclient"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

var features = []struct {
	name  string
	check func(*testing.T, stream)
}{
	{"rtsp", checkRTSP},
	{"rtmp", checkRTMP},
	{"srt", checkSRT},
	{"whep", checkWHEP},
	{"ts", playsLive(".ts")},
	{"flv", playsLive(".flv")},
	{"mp4", playsLive("/live.mp4")},
	{"ll-hls", playsLive("/index.m3u8")},
	{"hls", playsLive("/plain.m3u8")},
	{"ts-hls", playsLive("/ts.m3u8")},
	{"dash", checkDASH},
	{"audio", checkAudio},
	{"mjpeg", checkMJPEG},
	{"page", checkPage},
	{"snapshot", checkSnapshot},
	{"token", checkToken},
	{"push", checkPush},
	{"past-hls", playsPast("/index.m3u8")},
	{"past-ts", playsPast(".ts")},
	{"past-ts-hls", playsPast("/ts.m3u8")},
	{"clip", playsPast("/clip.mp4")},
	{"listing", checkListing},
	{"events", checkEvents},
}

// Each feature works with each kind of stream at each edge, or is refused for a reason that the manual gives.
func TestFeatures(t *testing.T) {
	forEachKind(t, nil, func(t *testing.T, streams []stream) {
		for _, s := range streams {
			s.awaitPast(t, 1)
		}
		var wg sync.WaitGroup
		for i, s := range streams {
			wg.Go(func() {
				for _, feature := range features {
					t.Run(fmt.Sprint(feature.name, "@", i), func(t *testing.T) { feature.check(t, s) })
				}
			})
		}
		wg.Wait()
	})
}

// The limit per stream counts viewers at all edges, and neither encoders, recorders nor a ladder's own inputs.
func TestViewerLimit(t *testing.T) {
	forEachKind(t, []string{"-admission.per-stream=2"}, func(t *testing.T, streams []stream) {
		for _, s := range streams {
			s.token = newToken(t, s.host, s.path(), false)
			proxytest.WaitFor(t, "a viewer to be admitted", func() bool {
				res := open(t, s.url(".ts"))
				t.Cleanup(func() { res.Body.Close() })
				return res.StatusCode == http.StatusOK
			})
		}
		for _, s := range streams {
			s.token = newToken(t, s.host, s.path(), false)
			proxytest.WaitFor(t, "a third viewer to be refused", func() bool {
				return statusOf(t, s.url(".flv")) == http.StatusServiceUnavailable
			})
		}
	})
}

// An endless response plays only at its own URL, so few features apply to it.
func TestFeaturesOfEndlessResponse(t *testing.T) {
	c := startOriginCluster(t)
	s := stream{kind: kind{name: "endless/a.aac", isAudioOnly: true}}
	for _, s.host = range c.edges {
		s.token = newToken(t, s.host, "/tv/endless", false)
		listener := open(t, s.url(""))
		defer listener.Body.Close()
		s.play(t, s.url(""), "-f", "aac")
		checkEvents(t, s)
		s.token = newToken(t, s.host, "/tv/other", false)
		if status := statusOf(t, s.url("")); status != http.StatusForbidden {
			t.Errorf("the token of another stream gets %d", status)
		}
	}
	proxytest.WaitFor(t, "one pull", func() bool {
		return len(harness.AdminClient{T: t, Host: c.remote}.List("/viewers?publishers=false&path=/tv/endless/a")) == 1
	})
}

func playsLive(suffix string) func(*testing.T, stream) {
	return func(t *testing.T, s stream) { s.play(t, s.url(suffix)) }
}

func playsPast(suffix string) func(*testing.T, stream) {
	return func(t *testing.T, s stream) {
		s.play(t, fmt.Sprintf("%s&utc=%.0f&duration=2", s.url(suffix), s.awaitPast(t, 5)+1))
	}
}

func checkRTSP(t *testing.T, s stream) {
	s.play(t, "rtsp://"+s.host+harness.RTSPPort+s.path()+"?token="+s.token, "-rtsp_transport", "tcp")
}

func checkRTMP(t *testing.T, s stream) {
	s.play(t, "rtmp://"+s.host+harness.RTMPPort+s.path()+"?token="+s.token)
}

func checkSRT(t *testing.T, s stream) {
	s.play(t, "srt://"+s.host+srtPort, "-srt_streamid", "read:"+s.path()[1:]+":token="+s.token)
}

func checkAudio(t *testing.T, s stream) {
	s.isAudioOnly = true
	s.play(t, s.url(".aac"), "-f", "aac")
}

func checkWHEP(t *testing.T, s stream) {
	var packets atomic.Int64
	viewer, err := rtcclient.Offer(t.Context(), rtcclient.Options{
		URL: s.url("/whep"), HTTP: client, Network: "udp",
		OnPacket: func(_, plain []byte) {
			if len(plain) > 1 && plain[1]&0x7f == rtcclient.H264 {
				packets.Add(1)
			}
		},
	})
	if s.isAudioOnly {
		if err == nil || !strings.Contains(err.Error(), "AAC") {
			t.Errorf("got %v, want a refusal that names AAC", err)
		}
		return
	}
	proxytest.Must(t, err)
	defer viewer.Close()
	proxytest.Must(t, viewer.Connect(t.Context()))
	proxytest.WaitFor(t, "video", func() bool { return packets.Load() > 10 })
}

// checkDASH fetches an initialization segment of each media type, because ffmpeg cannot follow a live MPD reliably.
func checkDASH(t *testing.T, s stream) {
	base, err := url.Parse(s.url("/manifest.mpd"))
	proxytest.Must(t, err)
	text := want(t, base.String(), http.StatusOK, "<MPD")
	var segments string
	for _, match := range regexp.MustCompile(`initialization="([^"]+)"`).FindAllStringSubmatch(text, -1) {
		target, err := base.Parse(html.UnescapeString(match[1]))
		proxytest.Must(t, err)
		segments += want(t, target.String(), http.StatusOK, "moov")
	}
	hasVideo := strings.Contains(segments, "avcC")
	if hasVideo == s.isAudioOnly || !strings.Contains(segments, "mp4a") {
		t.Errorf("want initialization segments for %v in\n%s", s.mediaTypes(), text)
	}
}

func checkMJPEG(t *testing.T, s stream) {
	reason := "H.264 video is not supported"
	if s.isAudioOnly {
		reason = "no track"
	}
	want(t, s.url("/live.mjpeg"), http.StatusUnsupportedMediaType, reason)
}

func checkPage(t *testing.T, s stream) { want(t, s.url("/"), http.StatusOK, "<script") }

func checkSnapshot(t *testing.T, s stream) {
	if s.isAudioOnly {
		want(t, s.url("/snapshot.mp4"), http.StatusNotFound, "no track")
		return
	}
	want(t, s.url("/snapshot.mp4"), http.StatusOK, "mdat")
}

// checkToken tries what must be refused. All other checks use the stream's token.
func checkToken(t *testing.T, s stream) {
	for _, s.token = range []string{"", newToken(t, s.host, "/tv/other", false)} {
		for _, suffix := range []string{".ts", "/index.m3u8", "/rewind.m3u8", "/snapshot.mp4"} {
			status := statusOf(t, s.url(suffix))
			if status != http.StatusUnauthorized && status != http.StatusForbidden {
				t.Errorf("GET %s: %d", s.url(suffix), status)
			}
		}
	}
}

func checkPush(t *testing.T, s stream) {
	id := s.name + "-" + strings.ReplaceAll(s.host, ".", "-")
	target := "rtmp://" + s.remote + harness.RTMPPort + "/pushed/" + id
	push := fmt.Sprintf(`{"path": %q, "url": %q, "published_only": %t}`, s.path(), target, len(s.encoders) > 0)
	s.admin(t).Do(http.MethodPut, "/pushes/"+id, push)
	proxytest.WaitFor(t, "the push", func() bool {
		return slices.Contains(harness.AdminClient{T: t, Host: s.remote}.List("/publishers", "path"), "/pushed/"+id)
	})
	s.play(t, target)
	s.admin(t).Do(http.MethodDelete, "/pushes/"+id, "")
}

func checkListing(t *testing.T, s stream) {
	viewer := open(t, s.url(".ts")) // without one, an edge drops a stream that is published at another
	defer viewer.Body.Close()
	if paths := s.admin(t).List("/streams", "path"); !slices.Contains(paths, s.path()) {
		t.Errorf("the API lists %v", paths)
	}
	token := newToken(t, s.host, "/tv", false)
	for _, list := range []string{"/playlist.m3u", "/"} {
		body := want(t, "http://"+s.host+harness.HTTPPort+list+"?token="+token, http.StatusOK, "")
		if strings.Contains(body, s.path()) == s.isForwarded { // its name may be a key
			t.Errorf("%s must list exactly the streams that are not forwarded:\n%s", list, body)
		}
		if strings.Contains(body, s.path()+"_") {
			t.Errorf("%s lists the members beside their ladder", list)
		}
	}
}

// The event follows the first media by up to 200 ms, which is longer than a player needs for a burst.
func checkEvents(t *testing.T, s stream) {
	proxytest.WaitFor(t, "the event stream.up", func() bool {
		return slices.Contains(s.admin(t).List("/events/recent?path="+s.path(), "type"), "stream.up")
	})
}
