package live_test

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

func TestPullOutranksOnlyAnEdgeThatHasFailed(t *testing.T) {
	const pause, outage = live.StandInDelay - time.Millisecond, live.StandInDelay + time.Millisecond
	for away, wantsYield := range map[time.Duration]bool{0: true, pause: true, outage: false} {
		synctest.Test(t, func(t *testing.T) {
			u := &claimedUpstream{targets: map[string]string{"/cam": "rtsp://camera/"}}
			u.other.Store(&proxy.Holder{Edge: "other", Rank: 100})
			u.hasFailed.Store(away > 0)
			f, err := timeshiftRegistry(t, u, "", "").Open(t.Context(), live.StreamKey{Path: "/cam"})
			proxytest.Must(t, err)
			<-time.After(away)
			u.hasFailed.Store(false)
			<-time.After(outage - pause)
			if _, yields := f.PreferredHolder(); yields != wantsYield {
				t.Errorf("the other edge was away for %v; it gets the stream back: %t", away, yields)
			}
		})
	}
}
