package main

import (
	"strings"
	"testing"

	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// TestLiveHLSPlays: hls.js plays a camera of RTSP, with low latency and without. The source is replaced, and both go on.
func TestLiveHLSPlays(t *testing.T) {
	needBrowser(t)
	t.Parallel()
	proxytest.Retry(t, func(t testing.TB) error {
		origins := []*origintest.Origin{edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})}
		n := startNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-origin", origins[0].URL(), "-origin", origins[1].URL())
		path := "hls http://" + n.front.HTTPAddr().String() + demoPath
		page := liveTab(t, path+"/index.m3u8", path+"/plain.m3u8")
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
				if err == nil && r.Width != 640 {
					t.Errorf("width %d, want 640", r.Width)
				}
			}
			return err
		}
		if err := plays(8); err != nil {
			return err
		}
		if *strict && now[0].Behind > 1.5 {
			t.Errorf("%.1f s behind live, want 1.5", now[0].Behind)
		}
		page.photograph("hls")
		for _, o := range origins {
			if strings.HasSuffix(o.URL(), "//"+feedOf(n).Origin) {
				o.Die()
			}
		}
		proxytest.WaitFor(t, "another pull", func() bool { f := feedOf(n); return f.Pulls == 2 && f.State == "up" })
		if err := plays(10); err != nil {
			return err
		}
		if f := feedOf(n); f.Watching != 1 {
			t.Errorf("%d viewers, want the browser", f.Watching)
		}
		return nil
	})
}
