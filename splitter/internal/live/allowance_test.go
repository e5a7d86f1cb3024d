package live

import (
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestAllowanceBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &preAdmissionQuota{perClient: 2, perNode: 3}
		acquire := func(addr string, stream int) (func(), error) {
			return a.acquire(t.Context(), netip.MustParseAddr(addr), StreamKey{Path: "/" + strconv.Itoa(stream)})
		}
		var held []func()
		hold := func(addr string, stream int) {
			t.Helper()
			release, err := acquire(addr, stream)
			proxytest.Must(t, err)
			held = append(held, release)
		}
		refuse := func(addr string, stream int, want proxy.Reason, after time.Duration) {
			t.Helper()
			start := time.Now()
			if _, err := acquire(addr, stream); err == nil || proxy.Refused(err).Reason != want ||
				time.Since(start) != after {
				t.Errorf("stream %d for %s: %v after %v, want %s after %v", stream, addr, err,
					time.Since(start), want, after)
			}
		}
		hold("2001:db8::1", 0)
		hold("2001:db8::2", 1)
		hold("2001:db8::3", 1) // the stream is charged already
		refuse("2001:db8::4", 2, proxy.TooFast, allowanceTimeout)
		hold("192.0.2.1", 2)
		refuse("192.0.2.2", 3, proxy.Overloaded, allowanceTimeout)

		queued := make(chan error)
		for i := range allowanceQueue * a.perClient {
			go func() {
				release, err := acquire("2001:db8::1", 10+i)
				if err == nil {
					release()
				}
				queued <- err
			}()
		}
		synctest.Wait()
		refuse("2001:db8::1", 4, proxy.TooFast, 0)
		held[0]()
		for range allowanceQueue * a.perClient {
			proxytest.Must(t, <-queued)
		}
		for _, release := range held {
			release()
		}
		if len(a.streams)+len(a.clients)+a.waiting != 0 {
			t.Errorf("left over: streams %v, clients %v, %d waiting", a.streams, a.clients, a.waiting)
		}
	})
}
