package origin

import (
	"errors"
	"slices"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/problem"
	"weir/proxy/proxytest"
)

// An origin that an operator drains gets no new sessions, and its live sessions move away until the drain is lifted.
func TestOperatorDrains(t *testing.T) {
	a, _ := proxytest.Listen(t, "127.0.0.1")
	z, _ := proxytest.Listen(t, "127.0.0.1")
	b := balancer(t, roundRobinFlag, "-origin.slow-start=0", "-origin.handover=10s", "-origin", "rtsp://"+a,
		"-origin", "rtsp://"+z)
	visits := func() (n int) {
		for range 6 {
			if dial(t, b, proxy.DialRequest{Path: "/cam"}).Origin == a {
				n++
			}
		}
		return n
	}
	before := dial(t, b, proxy.DialRequest{Path: "/cam"})
	if p, ok := errors.AsType[*problem.Details](b.SetDrain("nobody:554", true)); !ok || p.Status != 404 {
		t.Errorf("the drain of an unknown origin: %v, want 404", p)
	}
	proxytest.Must(t, b.SetDrain(a, true))
	if n := visits(); n != 0 {
		t.Errorf("%d of 6 went to the origin that drains", n)
	}
	if s := b.Status().(Status).Origins[0]; s.Word != "draining" {
		t.Errorf("status is %q", s.Word)
	}
	b.table.handOver(time.Now())
	b.table.handOver(time.Now().Add(11 * time.Second))
	select {
	case <-before.Leave:
	default:
		t.Errorf("a feed of %s was not signaled to leave", before.Origin)
	}
	proxytest.Must(t, b.SetDrain(a, false))
	if n := visits(); n == 0 {
		t.Error("no session went to the undrained origin")
	}
}

func TestDrainsAreRestored(t *testing.T) {
	dns := &fakeResolver{}
	dns.set("pair", "127.0.0.1", "127.0.0.2")
	b := balancer(t, "-origin.health-interval=0", "-origin=rtsp://127.0.0.3:1", "-origin=rtsp://pair:1")
	b.monitor.lookup = dns.lookup
	drains := []string{"127.0.0.3:1", "pair:1@127.0.0.2"}
	b.RestoreDrains(drains)
	proxytest.Background(t, b.Run)
	proxytest.WaitFor(t, "the lookup", func() bool { return len(status(b)) == 3 })
	for _, s := range status(b) {
		if (s.Word == "draining") != slices.Contains(drains, s.Name) {
			t.Errorf("%s is %q", s.Name, s.Word)
		}
	}
	if got := b.Drains(); !slices.Equal(got, drains) {
		t.Errorf("Drains = %q, want %q", got, drains)
	}
}
