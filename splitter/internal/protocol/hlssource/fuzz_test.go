package hlssource

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// FuzzPlaylist plays any playlist over damaged segments of every supported container.
func FuzzPlaylist(f *testing.F) {
	clip, fragments := livetest.Clip(f)[:150*tsrtp.PacketSize], newFMP4Clip(f)
	files := map[string][]byte{
		"/ts": clip, "/mp3": mp3Segment(0)[:3000], "/init": fragments.init.Bytes, "/key": aesKey,
		"/mp4": bytes.Join(fragments.segments[0][:6], nil), "/aes": encryptSegment(clip, aesKey, testIV),
		"/vtt": []byte("WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:900000,LOCAL:00:00:00.000\n\n00:00.000 --> 00:02.000\nhi\n"),
	}
	const head = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n"
	for _, tags := range []string{
		"#EXTINF:2,\nts\n#EXT-X-DISCONTINUITY\n#EXTINF:2,\n#EXT-X-BYTERANGE:1880@188\nts\n",
		"#EXTINF:2,\nmp3\n#EXT-X-GAP\n#EXTINF:2,\nmp3\n",
		"#EXT-X-MAP:URI=\"init\"\n#EXTINF:2,\nmp4\n#EXTINF:2,\nmp4\n",
		"#EXT-X-CUE-OUT:2\n#EXTINF:2,\nts\n#EXT-X-CUE-IN\n#EXTINF:2,\nts\n",
		"#EXT-X-KEY:METHOD=AES-128,URI=\"key\",IV=0x7\n#EXTINF:2,\naes\n",
	} {
		f.Add(head+tags, head+"#EXTINF:2,\nts\n", []byte{0, 1, 21, 1})
		f.Add("#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"other\"\n"+
			"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\nother\n", head+tags, []byte{})
	}
	f.Add("#EXTM3U\n#EXT-X-MEDIA:TYPE=SUBTITLES,GROUP-ID=\"s\",URI=\"text\"\n"+
		"#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\"\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"other?2\"\n"+
		"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\",SUBTITLES=\"s\"\nother\n",
		head+"#EXT-X-MAP:URI=\"init\"\n#EXTINF:2,\nmp4\n#EXTINF:2,\nmp4\n", []byte{})
	f.Fuzz(func(t *testing.T, first, other string, edits []byte) {
		synctest.Test(t, func(t *testing.T) {
			lists := map[string]string{"/list": first, "/other": other, "/text": head + "#EXTINF:2,\nvtt\n"}
			var mu sync.Mutex
			w := fetch.NewSourceHTTPClient(
				&proxy.Link{URL: &url.URL{Scheme: "http", Host: "tv.example", Path: "/list"}},
				failOnLog(t))
			w.HTTP.Transport = handlerTransport{http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				defer mu.Unlock()
				w.Write(append(livetest.Damage(files[r.URL.Path], edits), lists[r.URL.Path]...)) //nolint:errcheck
				if r.URL.Path == "/list" {
					lists["/list"] = other // on reload
				}
			})}
			ctx, end := context.WithTimeout(t.Context(), 8*time.Second)
			defer end()
			res, err := w.Get(ctx, w.Link.URL, nil)
			proxytest.Must(t, err)
			s, err := openPlaylist(ctx, newPlaylistFollower(w), end, res, res.Body)
			if err != nil {
				return
			}
			programOf(s).isWanted = func(*extra) bool { return true }
			if s.Run(ctx, livetest.RTPValidatingSink{T: t}) == nil {
				t.Error("Run returned nil")
			}
		})
	})
}

// failOnLog returns a logger that fails the test. Sources log nothing but recovered panics.
func failOnLog(t *testing.T) *zap.Logger {
	return proxytest.Logger(t).WithOptions(zap.Hooks(func(e zapcore.Entry) error { t.Error(e.Message); return nil }))
}

func TestPanicEndsPlaylistSource(t *testing.T) {
	fragments := newFMP4Clip(t)
	for _, function := range []string{"PanickingSink", "prefetchAll"} {
		synctest.Test(t, func(t *testing.T) {
			s := &playlistServer{start: time.Now()}
			s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
				s.writePlaylist(w, 3, "#EXT-X-MAP:URI=\"init\"\n")
			})
			s.HandleFunc("/init", func(w http.ResponseWriter, _ *http.Request) {
				w.Write(
					fragments.init.Bytes)
			}) //nolint:errcheck // in memory
			s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
				if function == "prefetchAll" && r.URL.Path == "/2" {
					panic("injected")
				}
				w.Write(bytes.Join(fragments.segments[0], nil)) //nolint:errcheck // in memory
			})
			ctx, end := context.WithCancel(t.Context())
			defer end()
			source, panics, sink := s.open(t, ctx, end), proxytest.WatchPanics(t, proxy.ScopeSource),
				live.Sink(livetest.RTPValidatingSink{T: t})
			source.(*demuxingSource).all[0].client.Log = panics.Log
			if function == "PanickingSink" {
				sink = livetest.PanickingSink{}
			}
			if err := source.Run(ctx, sink); !strings.Contains(err.Error(), "injected") {
				t.Errorf("Run = %v, want the panic", err)
			}
			panics.Expect(function)
		})
	}
}
