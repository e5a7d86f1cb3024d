package live

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// Two edges lose the peer that both pull from, and one notices first and turns to the other. That edge waits briefly
// for its own failover instead of refusing, so that the origin gets only one pull.
func TestPeerRequestWaitsForFailover(t *testing.T) {
	f := func(what string, want bool, after time.Duration, event func(f *Feed)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			f := newUpFeed(t, time.Second)
			f.origin.IsPeer = true
			start, over := time.Now(), make(chan struct{})
			go func() { defer close(over); event(f) }()
			_, err := f.reg.OpenFor(t.Context(), &proxy.Viewer{Path: "/cam", Peer: true}, StreamKey{Path: "/cam"})
			d := time.Since(start)
			if got := err == nil; got != want || d != after {
				t.Errorf("%s: %v after %v, want %v after %v", what, err, d, want, after)
			}
			<-over
		})
	}
	const ms = time.Millisecond
	f("the feed stays on its peer", false, 200*ms, func(*Feed) {})
	f("the feed fails over to an origin", true, 450*ms, func(f *Feed) {
		time.Sleep(150 * ms)
		f.MarkAway()
		time.Sleep(300 * ms)
		f.MarkUp(Origin{Name: "another"})
	})
	f("the feed loses its peer too late", false, 200*ms, func(f *Feed) {
		time.Sleep(250 * ms)
		f.MarkAway()
	})
	f("the feed stays away", false, time.Second, func(f *Feed) {
		time.Sleep(50 * ms)
		f.MarkAway()
	})
	f("the feed ends", false, 100*ms, func(f *Feed) {
		time.Sleep(50 * ms)
		f.MarkAway()
		time.Sleep(50 * ms)
		f.markEnded()
	})
}
