//go:build e2e

package browser

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// hls.js plays an RTSP camera as LL-HLS and as plain HLS, and both continue after an origin failover.
func TestLiveHLSPlays(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	origins := []*origintest.Origin{
		edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}),
	}
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origins[0].URL(), "-origin",
		origins[1].URL())
	path := "hls http://" + n.Front.HTTPAddr().String() + harness.LivePath
	page := openLivePlayers(t, path+"/index.m3u8", path+"/plain.m3u8")
	var now []liveReport
	plays := func(seconds float64) error {
		t.Helper()
		var from []float64
		err := page.awaitPlayers("both play on", &now, func() bool {
			if from == nil && len(now) == 2 && now[0].First > 0 && now[1].First > 0 {
				from = []float64{now[0].Time, now[1].Time}
			}
			return from != nil && now[0].Time > from[0]+seconds && now[1].Time > from[1]+seconds
		})
		for _, r := range now {
			if err == nil && (r.Width != 640 || r.AudioBytes == 0) {
				t.Errorf("width %d and %d bytes of audio, want 640 and some", r.Width, r.AudioBytes)
			}
		}
		return err
	}
	proxytest.Must(t, plays(8))
	if *harness.Strict && now[0].Behind > 1.5 {
		t.Errorf("%.1f s behind live, want 1.5", now[0].Behind)
	}
	page.screenshot("hls")
	failOver(t, n, origins)
	proxytest.Must(t, plays(10))
	if f := harness.OnlyFeed(n); f.Watching != 1 {
		t.Errorf("%d viewers, want the browser", f.Watching)
	}
}

// video.js decodes the video and the audio of a stream and of a ladder, over several segments.
//
//e2e:realtime
func TestVideoJSPlays(t *testing.T) {
	needBrowser(t, "video.min.js")
	t.Parallel()
	source := edgetest.Origin(t, origintest.Options{}).URL() + harness.LivePath
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-source", "/a="+source,
		"-source", "/b="+source, "-abr", "/ladder=/a,/b")
	base := "videojs http://" + n.Front.HTTPAddr().String()
	page := openLivePlayers(t, base+"/a/index.m3u8", base+"/ladder/index.m3u8")
	var now []liveReport
	before := make([]liveReport, 2)
	hasAdvanced := func(now, before liveReport) bool {
		return now.Frames > before.Frames+125 && now.AudioBytes > before.AudioBytes
	}
	for range 2 {
		proxytest.Must(t, page.awaitPlayers("5 s of video and audio", &now, func() bool {
			return slices.EqualFunc(now, before, hasAdvanced)
		}))
		copy(before, now)
	}
	for _, r := range now {
		if *harness.Strict && r.Gap > 1000 {
			t.Errorf("the video froze for %.0f ms", r.Gap)
		}
	}
}

// hls.js plays from one edge a stream that another edge packages, and continues when that edge is killed.
func TestHLSSurvivesPackagingEdgeCrash(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	origin := edgetest.Origin(t, origintest.Options{})
	key := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(key, []byte(strings.Repeat("5a", 32)), 0o600))
	hosts := []string{proxytest.Host(), proxytest.Host()}
	var edges []*proxytest.Process
	for i, host := range hosts {
		edges = append(edges, proxytest.Start(t, exec.Command(harness.Binary(t), "-origin", origin.URL(), "-rtsp",
			host+harness.RTSPPort, "-http", host+harness.HTTPPort, "-admin", host+harness.AdminPort,
			"-splitter.udp", "", "-passthrough.udp", "", "-cluster.name", fmt.Sprint("edge", i),
			"-cluster.key-file", key,
			"-cluster.listen", host+harness.GossipPort, "-cluster.join", hosts[1-i]+harness.GossipPort,
			"-splitter.write-timeout", "1m", "-drain.delay", "0s")))
	}
	for _, host := range hosts { // "alive" appears once for the edge's own state and once per node
		proxytest.WaitFor(t, host+" to see both edges", func() bool {
			return strings.Count(fetchText(host, "/status.json"), `"alive"`) == 3
		})
	}
	// The edge that pulls from the origin packages, regardless of which edge gets the request.
	proxytest.WaitFor(t, "a playlist", func() bool { return strings.Contains(fetchText(hosts[0], ""), "#EXTINF") })
	packager, plays := 0, 1
	if strings.Contains(fetchText(hosts[0], "/status.json"), `"origin":"edge edge1"`) {
		packager, plays = 1, 0
	}
	page := openLivePlayers(t, "hls http://"+hosts[plays]+harness.HTTPPort+harness.LivePath+"/index.m3u8")
	var now []liveReport
	more := func(what string, frames int) error {
		t.Helper()
		until := -1
		return page.awaitPlayers(what, &now, func() bool {
			if until < 0 && len(now) == 1 && now[0].Frames > 0 {
				until = now[0].Frames + frames
			}
			return until > 0 && now[0].Frames > until
		})
	}
	proxytest.Must(t, more("plays", 150))
	edges[packager].Kill()
	proxytest.Must(t, more("playback after the crash", 250)) // more than the player has buffered
}

// fetchText returns the body of an admin API page, or the live LL-HLS playlist if page is empty. It returns "" on
// failure.
func fetchText(host, page string) string {
	url := "http://" + host + harness.AdminPort + page
	if page == "" {
		url = "http://" + host + harness.HTTPPort + harness.LivePath + "/weir_low.m3u8"
	}
	res, err := http.Get(url)
	if err != nil {
		return ""
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	return string(b)
}
