package live

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
)

// Two edges lose the one that both pull from, and one of them knows it first: it does not go to
// the origin by itself because the other one was not free yet.
func TestPeerRequestWaitsForFailover(t *testing.T) {
	f := func(what string, want bool, after time.Duration, event func(f *Feed)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			f := newUpFeed(t, time.Second)
			f.origin.IsPeer = true // it is pulled from an edge
			start, over := time.Now(), make(chan struct{})
			go func() { defer close(over); event(f) }()
			_, err := f.reg.OpenFor(t.Context(), &proxy.Viewer{Path: "/cam", Peer: true}, Key{Path: "/cam"})
			d := time.Since(start)
			if got := err == nil; got != want || d != after {
				t.Errorf("%s: %v after %v, want %v after %v", what, err, d, want, after)
			}
			<-over
		})
	}
	const ms = time.Millisecond
	f("nothing happens", false, 200*ms, func(*Feed) {})
	f("it loses the edge, too, and is back at an origin", true, 450*ms, func(f *Feed) {
		time.Sleep(150 * ms)
		f.SetAway()
		time.Sleep(300 * ms)
		f.SetUp(Origin{Name: "another"})
	})
	f("it loses the edge too late", false, 200*ms, func(f *Feed) {
		time.Sleep(250 * ms)
		f.SetAway()
	})
	f("it stays away", false, time.Second, func(f *Feed) {
		time.Sleep(50 * ms)
		f.SetAway()
	})
	f("it ends", false, 100*ms, func(f *Feed) {
		time.Sleep(50 * ms)
		f.SetAway()
		time.Sleep(50 * ms)
		f.markEnded()
	})
}
