package edge

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAdminPortOutlivesOlderProcesses(t *testing.T) {
	const drainTimeout = time.Minute
	f := func(admin net.IP, exitsAfter, want time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			older, began := &olderProcess{exiting: make(chan struct{})}, time.Now()
			defer time.AfterFunc(exitsAfter, func() { close(older.exiting) }).Stop()
			olderProcesses{older}.outlive(&net.TCPAddr{IP: admin}, began.Add(drainTimeout))
			if got := time.Since(began); got != want {
				t.Errorf("-admin on %v, the old process exits after %v: waited for %v", admin, exitsAfter, got)
			}
		})
	}
	f(net.IPv6unspecified, time.Second, time.Second)
	f(net.IPv6unspecified, time.Hour, drainTimeout)
	f(net.IPv6loopback, time.Hour, 0)
}
