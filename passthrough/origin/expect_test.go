package origin

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"weir/passthrough/report"
	"weir/proxy"
)

// An edge that has just started tells viewers to try again, not that there is nothing: agents
// may be about to tell of the origin.
func TestUnknownOriginsAreExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := balancer(t)
		refuses := func(path string, want proxy.Reason, retry time.Duration) {
			t.Helper()
			_, err := b.DialRTSP(t.Context(), proxy.Want{Path: path})
			wantRefusal(t, err, want, retry)
		}
		refuses("/cam", proxy.NoOrigin, 0)
		b.Expect()
		<-time.After(time.Hour) // as long as there is none at all
		refuses("/cam", proxy.OriginDown, time.Second)
		if !b.Waits() {
			t.Error("load balancers are told to send viewers here")
		}
		if b.Ready() == nil || b.Usable() == nil {
			t.Error("nothing is said to be wrong where nobody gets anything")
		}
		b.opts.Optional = true
		if err := errors.Join(b.Ready(), b.Usable()); err != nil {
			t.Errorf("a node that has films is not ready: %v", err)
		}
		if b.Waits() {
			t.Error("viewers of films are sent away")
		}
		b.Expect()
		found := rtspAt("127.0.0.1:1")
		found.Paths = []string{"/vod/"}
		b.Discover([]report.Found{found})
		refuses("/cam", proxy.OriginDown, time.Second)
		if b.Waits() {
			t.Error("load balancers are told to keep viewers away")
		}
		<-time.After(discoveryGrace)
		refuses("/cam", proxy.NoOrigin, 0)
	})
}
