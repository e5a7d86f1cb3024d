//go:build e2e

package proxytest

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	"weir/proxy"
)

// These faults show only after a timeout, so they run concurrently.
func TestStuckModesFail(t *testing.T) {
	over := make(chan struct{})
	defer close(over)
	var wg sync.WaitGroup
	defer wg.Wait()
	f := func(name, want string, bad faults) {
		wg.Go(func() {
			for within := 2 * time.Second; ; within *= 2 { // on a busy machine, an earlier step may time out first
				if v := runConformanceTestWithin(t, within, name, buildMinimalMode(bad)); v.hasFailure(want) ||
					within > Timeout/4 {
					v.wantFailure(want)
					return
				}
			}
		})
	}
	f("run ends with its context", "Run still blocks", faults{onRun: func(context.Context) error {
		<-over
		return nil
	}})
	f("http releases its tickets", "every ticket is closed", faults{keepTicket: true})
	f("a playing viewer has a ticket", "every ticket is closed", faults{keepTicket: true})
	f("a connection ends with its context", "ServeRTSP still blocks", faults{onReject: func(c *proxy.RTSPConn) {
		respondWith(notFound)(c)
		<-over
	}})
	f("http gets a response", "goroutines are left", faults{onHTTP: func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		go func() { <-over }()
	}})
}
