//go:build e2e

package media

import (
	"testing"
	"time"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
	"weir/splitter"
)

// ffmpeg and GStreamer play a live stream over RTSP with TCP, UDP and HTTP tunneling.
func TestPlayers(t *testing.T) {
	t.Parallel()
	n, _ := harness.StartEdge(t)
	url := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
	for _, transport := range []string{"tcp", "udp", "http"} {
		t.Run("ffmpeg/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, harness.PlayFFmpeg(t, url, transport))
		})
		t.Run("gstreamer/"+transport, func(t *testing.T) {
			t.Parallel()
			proxytest.Must(t, harness.PlayGStreamer(t, url, transport, 3, nil))
		})
	}
}

// GStreamer over UDP plays through a 1.5 s outage of the origin.
func TestPlayerSurvivesOutage(t *testing.T) {
	t.Parallel()
	n, origin := harness.StartEdge(t)
	url := "rtsp://" + n.Front.RTSPAddr().String() + harness.LivePath
	// GStreamer buffers 2 s, so 2 s of the rest predate the outage.
	proxytest.Must(t, harness.PlayGStreamer(t, url, "udp", 5, func() {
		interruptOrigin(t, n, origin, 1500*time.Millisecond)
	}))
}

// interruptOrigin stops the origin for length, and waits until the edge has reconnected.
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
