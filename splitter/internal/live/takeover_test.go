package live_test

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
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

// The origin would keep two sessions if the stream stayed with the stand-in.
func TestPinnedPullIsNotOutranked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &claimedUpstream{targets: map[string]string{"/cam": "rtsp://camera/"}}
		open := func() *live.Feed {
			f, err := timeshiftRegistry(t, u, "", "").Open(t.Context(), live.StreamKey{Path: "/cam"})
			proxytest.Must(t, err)
			proxytest.Must(t, f.Subscribe(&livetest.IdleViewer{}))
			return f
		}
		pinned := open()
		pinned.MarkUp(live.Origin{IsPinned: true})
		claim, _ := pinned.Claim()
		u.other.Store(&proxy.Holder{Edge: "other", Rank: claim.Rank})
		u.hasFailed.Store(true)
		standIn := open()
		<-time.After(2 * live.StandInDelay)
		u.hasFailed.Store(false)
		if _, yields := standIn.PreferredHolder(); !yields {
			t.Error("the stand-in keeps the stream")
		}
		pinned.MarkUp(live.Origin{})
		if own, _ := pinned.Claim(); own.Rank <= claim.Rank {
			t.Error("a pull that has left the old process is still pinned")
		}
	})
}
