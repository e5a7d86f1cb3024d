package live_test

import (
	"testing"
	"testing/synctest"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

func TestPullOutranksOnlyAnEdgeThatHasFailed(t *testing.T) {
	for _, hasFailed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			u := &claimedUpstream{targets: map[string]string{"/cam": "rtsp://camera/"}}
			u.other.Store(&proxy.Holder{Edge: "other", Rank: 100})
			u.hasFailed.Store(hasFailed)
			f, err := timeshiftRegistry(t, u, "", "").Open(t.Context(), live.StreamKey{Path: "/cam"})
			proxytest.Must(t, err)
			u.hasFailed.Store(false)
			if _, yields := f.PreferredHolder(); yields == hasFailed {
				t.Errorf("the other edge had failed: %t; it gets the stream back: %t", hasFailed, yields)
			}
		})
	}
}
