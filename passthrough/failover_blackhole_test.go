package passthrough

import (
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
)

// Failover skips an origin that accepts the connection but stalls in the TLS handshake.
func TestFailoverTLSHandshakeStalls(t *testing.T) {
	got := failoverGap(t, func(st *memUpstream) {
		st.origins[1].tls = &tls.Config{}
		st.origins[1].setState(frozen)
	})
	t.Logf("packets again after %v", got)
	if got < packetInterval || got > stepTimeout+packetInterval {
		t.Errorf("packets again after %v, want at most %v", got, stepTimeout+packetInterval)
	}
}

// Failover skips an origin whose dials hang, after one dial timeout.
func TestFailoverBlackhole(t *testing.T) {
	f := func(what string, limit time.Duration, harm func(st *memUpstream)) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(packetInterval, "one", "two", "three")
			withMemViewer(t, st, func(s *memViewer) {
				s.receiveFor(5 * time.Second)
				harm(st)
				s.receiveFor(15 * time.Second)
				t.Logf("%s: packets again after %v", what, s.gap)
				if s.gap > limit {
					t.Errorf("%s: packets again after %v, want at most %v", what, s.gap, limit)
				}
			})
		})
	}
	f("the first has fallen silent", 2*time.Second, func(st *memUpstream) { st.origins[0].setState(blackholed) })
	f("the first dies, the second is not to be reached", dialTimeout+teardownTimeout+packetInterval,
		func(st *memUpstream) {
			st.origins[1].setState(blackholed)
			st.origins[0].setState(dead)
		})
}

// A standby that starts its stream on demand is waited for, unless another origin is quicker.
func TestFailoverToSlowStandby(t *testing.T) {
	const wake = 4 * time.Second
	for method, skip := range map[string]time.Duration{
		"DESCRIBE": firstResponseTimeout, "SETUP": stepTimeout, "PLAY": stepTimeout,
	} {
		f := func(what string, before, after originHealth, limit time.Duration) {
			t.Run(method+" "+what, func(t *testing.T) {
				got := failoverGap(t, func(st *memUpstream) {
					st.origins[1].setState(before)
					st.origins[2].edit = func(req *wire.Request, _ *wire.Response) {
						if req.Method == method {
							time.Sleep(wake)
						}
					}
					st.origins[3].setState(after)
				})
				if got < skip || got > limit+2*packetInterval {
					t.Errorf("packets again after %v, want %v", got, limit)
				}
			})
		}
		f("alone", dead, dead, wake)
		f("after a frozen origin", frozen, dead, firstResponseTimeout+wake)
		if method == "DESCRIBE" {
			f("before a frozen origin", dead, frozen, migrationTimeout)
		}
		if method != "PLAY" { // its TEARDOWN would block on the pipe until the origin wakes
			f("before a quick origin", dead, healthy, skip)
		}
	}
}
