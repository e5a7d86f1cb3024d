package passthrough

import (
	"testing"
	"testing/synctest"
	"time"
)

// packetInterval is the time between packets from a test origin.
const packetInterval = 40 * time.Millisecond

// failoverGap applies harm to four origins, kills the first one during playback, and returns the longest gap between
// packets.
func failoverGap(t *testing.T, harm func(st *memUpstream)) (gap time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two", "three", "four")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(5 * time.Second)
			harm(st)
			st.origins[0].setState(dead)
			s.receiveFor(20 * time.Second)
			gap = s.gap
			for _, a := range st.origins {
				if a.dieAt != "" && a.state() != dead {
					t.Errorf("%s has not died", a.name)
				}
			}
			if n := s.gate.Count().Admits; n != 1 {
				t.Errorf("%d slots, want 1", n)
			}
		})
	})
	return gap
}

// Failover continues past origins that are dead, frozen, slow or that crash during setup.
func TestFailoverSkipsBadOrigins(t *testing.T) {
	f := func(what string, limit time.Duration, harm func(st *memUpstream)) {
		t.Helper()
		got := failoverGap(t, harm)
		t.Logf("%s: packets again after %v", what, got)
		if got > limit {
			t.Errorf("%s: packets again after %v, want at most %v", what, got, limit)
		}
	}
	f("all are well", packetInterval, func(*memUpstream) {})
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		f("the second dies of "+method, 2*packetInterval, func(st *memUpstream) { st.origins[1].crashOn(method) })
		f("the second and the third die of "+method, 2*packetInterval, func(st *memUpstream) {
			st.origins[1].crashOn(method)
			st.origins[2].crashOn(method)
		})
	}
	f("the second is dead", packetInterval, func(st *memUpstream) { st.origins[1].setState(dead) })
	f("the second is frozen", firstResponseTimeout+packetInterval, func(st *memUpstream) {
		st.origins[1].setState(frozen)
	})
	f("the second and the third are frozen", 2*firstResponseTimeout+packetInterval, func(st *memUpstream) {
		st.origins[1].setState(frozen)
		st.origins[2].setState(frozen)
	})
	f("the others are slow", 2*firstResponseTimeout+describeDelay+packetInterval, func(st *memUpstream) {
		for _, a := range st.origins[1:] {
			a.setState(slow)
		}
	})
	f("the third is slow, the others dead", firstResponseTimeout+describeDelay+packetInterval, func(st *memUpstream) {
		st.origins[1].setState(frozen)
		st.origins[2].setState(slow)
		st.origins[3].setState(dead)
	})
}

// If the only other origin dies during the failover, the session returns to the restarted first origin.
func TestFailoverReturnsToFirstOrigin(t *testing.T) {
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				st.origins[1].crashOn(method)
				st.origins[0].restart()
				s.receiveFor(5 * time.Second)
				if s.gap > 2*packetInterval {
					t.Errorf("%s: packets again after %v", method, s.gap)
				}
			})
		})
	}
}

// If no origin is left, the viewer is disconnected as soon as that is certain, with one log entry.
func TestFailoverAllGone(t *testing.T) {
	f := func(what, reason string, least, limit time.Duration, harm func(st *memUpstream)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two", "three", "four", "five")
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				harm(st)
				st.origins[0].setState(dead)
				got := s.wantDisconnect(reason)
				t.Logf("%s: the connection ends after %v", what, got)
				if got < least || got > limit {
					t.Errorf("%s: the connection ends after %v, want %v to %v", what, got, least, limit)
				}
			})
		})
	}
	rest := func(do func(a *memOrigin)) func(st *memUpstream) {
		return func(st *memUpstream) {
			for _, a := range st.origins[1:] {
				do(a)
			}
		}
	}
	f("dead", reasonNoOrigin, 0, 0, rest(func(a *memOrigin) { a.setState(dead) }))
	for _, method := range []string{"DESCRIBE", "SETUP", "PLAY"} {
		f("they die of "+method, reasonRefused, 0, 0, rest(func(a *memOrigin) { a.crashOn(method) }))
	}
	f("frozen", reasonTimeout, migrationTimeout, migrationTimeout+teardownTimeout, rest(func(a *memOrigin) {
		a.setState(frozen)
	}))
	f("dials do not come about", reasonTimeout, 0, migrationTimeout+teardownTimeout, rest(func(a *memOrigin) {
		a.setState(blackholed)
	}))
}

// A viewer keeps playing while two origins take turns being dead.
func TestFailoverFlaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(packetInterval, "one", "two")
		withMemViewer(t, st, func(s *memViewer) {
			s.receiveFor(time.Second)
			for n := range 40 {
				st.origins[n%2].setState(dead)
				s.receiveFor(time.Duration(1+n) * 10 * time.Millisecond) // at least one packet
				st.origins[n%2].setState(healthy)
			}
			s.receiveFor(time.Second)
			t.Logf("at most %v without packets", s.gap)
			if s.gap > 2*packetInterval {
				t.Errorf("%v without packets", s.gap)
			}
			if n := s.gate.Count(); n.Admits != 1 || n.Closes != 0 {
				t.Errorf("%d slots were taken, %d released", n.Admits, n.Closes)
			}
		})
	})
}

// If all origins are frozen, the viewer stays connected until one of them recovers.
func TestFailoverFrozenAll(t *testing.T) {
	f := func(which int, d time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two")
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				for _, a := range st.origins {
					a.setState(frozen)
				}
				thaw := time.AfterFunc(d, func() { st.origins[which].setState(healthy) })
				defer thaw.Stop()
				s.receiveFor(d + 5*time.Second)
				t.Logf("origin %d is well after %v: packets after %v", which+1, d, s.gap)
				if s.gap < d-packetInterval {
					t.Errorf("packets after %v", s.gap)
				}
			})
		})
	}
	f(0, 3*time.Second)
	f(0, 30*time.Second)
	f(1, 3*time.Second)
	f(1, 30*time.Second)
	f(1, 5*time.Minute)
}
