//go:build e2e

package media

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Viewers share a VOD asset that gst-rtsp-server plays. The second viewer gets the beginning from memory, and sees no
// gap where a new origin session continues.
func TestRTSPVODIsSharedWithoutGaps(t *testing.T) {
	t.Parallel()
	origin := startGstOrigin(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-splitter.write-timeout", "1m", "-vod",
		"/movie="+origin.url+origin.vod)
	url := "rtsp://" + n.Front.RTSPAddr().String() + "/movie"
	for plays, duration := range []string{"1", "8"} {
		f := framecrc(t, "-rtsp_transport", "tcp", "-i", url, "-copyts", "-t", duration)
		for stream, at := range f.pts {
			for i := 1; i < len(at); i++ {
				if gap := at[i] - at[i-1]; gap > 2*frameDuration {
					t.Errorf("viewer %d: stream %d has a gap at %.3f s of %.3f s", plays+1, stream, at[i-1], gap)
				}
			}
		}
		if seen := origin.stats(); seen.Requests["PLAY"] != plays+1 {
			t.Errorf("after %d viewers, the origin got %d PLAY requests", plays+1, seen.Requests["PLAY"])
		}
		proxytest.WaitFor(t, "the origin session to end", func() bool { return origin.stats().Connections == 0 })
	}
}
