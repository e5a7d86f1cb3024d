package relay

import (
	"testing"
	"time"

	"weir/proxy"
)

// believed is an upstream whose origin may be believed to be dead.
type goneUpstream struct {
	proxy.Upstream
	proxy.NoOrigins
	dead bool
}

func (b goneUpstream) Gone(string) bool { return b.dead }

// A silent origin is left sooner if it is believed to be dead.
func TestStallThreshold(t *testing.T) {
	f := func(what string, dead bool, beats int, limit time.Duration) {
		t.Helper()
		l := &upstreamConn{relay: &Relay{Env: proxy.Env{Upstream: goneUpstream{dead: dead}}}, link: &proxy.Link{Origin: "a"}}
		now := time.Now()
		l.stall.Expect(now)
		for range beats {
			now = now.Add(40 * time.Millisecond)
			l.stall.Beat(now)
		}
		if l.isStalled(now.Add(limit-time.Millisecond)) || !l.isStalled(now.Add(limit+time.Millisecond)) {
			t.Errorf("%s: is not taken for silent after %v", what, limit)
		}
	}
	f("well", false, 100, time.Second)
	f("well, and has said nothing yet", false, 0, 5*time.Second)
	f("down", true, 100, 200*time.Millisecond)
	f("down before it has said anything", true, 0, time.Second)
}
