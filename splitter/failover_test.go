package splitter_test

import (
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// When a feed's origin dies, its viewers continue from another origin on all tracks. pull.TestReconnectChoosesOrigin
// and pull.TestUnresponsiveOrigins check how soon.
func TestFailoverWhenOriginDies(t *testing.T) {
	t.Parallel()
	for _, transport := range []string{"tcp", "udp"} {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			origins := []*origintest.Origin{
				edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{}),
			}
			e := startEdge(t, edgeOptions(), newBalancer(t, origins[0].URL(), origins[1].URL()))
			watchers := openViewers(t, 10, e.url+clockPath, transport)
			edgetest.WaitForPackets(t, watchers, 0, 30)
			in := 0
			if origins[1].Counts().Playing > 0 {
				in = 1
			}
			before := origins[1-in].Counts().Pulls
			origins[in].Die()
			proxytest.WaitFor(t, "a pull from the other origin", func() bool {
				return origins[1-in].Counts().Pulls > before && e.feedStatus(clockPath).State == "up"
			})
			edgetest.WaitForPackets(t, watchers, 0, 40)
			edgetest.WaitForPackets(t, watchers, 1, 10)
			if n, all := origins[1-in].Counts().Pulls, e.feedStatus(clockPath).Pulls; n > int(all) {
				t.Errorf("%d pulls at the other origin, but the feed counts %d", n, all)
			}
			for _, w := range watchers {
				if err := w.Err(); err != nil {
					t.Errorf("viewer ended: %v", err)
				}
				for track, rate := range []float64{90000, 48000} {
					checkContinuity(t, w.Received(track), rate, transport == "tcp")
				}
			}
		})
	}
}
