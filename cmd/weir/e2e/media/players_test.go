package media

import (
	"testing"
	"time"

	"weir/cmd/weir/internal/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/splitter"
)

// TestPlayers plays live through a whole edge with the players that people use.
func TestPlayers(t *testing.T) {
	t.Parallel()
	n, _ := harness.StartEdge(t)
	url := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
	for _, transport := range []string{"tcp", "udp", "http"} {
		t.Run("ffmpeg/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return harness.PlayFFmpeg(t, url, transport) })
		})
		t.Run("gstreamer/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Retry(t, func(t testing.TB) error { return harness.PlayGStreamer(t, url, transport, 75, 140, nil) })
		})
	}
}

// TestPlayerSurvivesOutage: the source is away for a second and a half, and
// GStreamer over UDP goes on as if nothing had been.
func TestPlayerSurvivesOutage(t *testing.T) {
	t.Parallel()
	proxytest.Retry(t, func(t testing.TB) error {
		n, origin := harness.StartEdge(t)
		url := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
		// It holds back 2 s: 50 of the pictures are from before.
		return harness.PlayGStreamer(t, url, "udp", 125, 230, func(rendered func() int) {
			proxytest.WaitFor(t, "a second was shown", func() bool { return rendered() >= 25 })
			interruptOrigin(t, n, origin, 1500*time.Millisecond)
		})
	})
}

// outage kills the origin of a feed for a time, and waits until the feed goes on.
func interruptOrigin(t testing.TB, n *edge.Node, origin *origintest.Origin, length time.Duration) {
	t.Helper()
	feed := func() splitter.FeedStatus {
		for _, p := range n.Parts {
			if st, ok := p.Part.Status().(splitter.Status); ok && len(st.Feeds) == 1 {
				return st.Feeds[0]
			}
		}
		return splitter.FeedStatus{}
	}
	origin.Die()
	died := time.Now()
	proxytest.WaitFor(t, "outage", func() bool { return time.Since(died) > length })
	proxytest.Must(t, origin.Revive())
	proxytest.WaitFor(t, "feed up again", func() bool { return feed().State == "up" && feed().Pulls == 2 })
}
