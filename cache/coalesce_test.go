package cache

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"
)

// Concurrent requests do not share a response that an unrecognized or credential header personalizes.
func TestPersonalResponsesAreNotCoalesced(t *testing.T) {
	f := func(name string) {
		t.Helper()
		inBubble(t, func(t bubble) {
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				time.Sleep(100 * time.Millisecond)
				io.WriteString(w, "for "+req.Header.Get(name)) //nolint:errcheck // the cache sees a failed write
			})
			var viewers sync.WaitGroup
			for n := range 5 {
				who := fmt.Sprint(n)
				viewers.Go(func() { r.expect(r.get("/api/me", name, who), 200, "for "+who, "") })
			}
			viewers.Go(func() { r.expect(r.get("/api/me"), 200, "for ", "") })
			viewers.Wait()
		})
	}
	f("X-Session-Id")
	f("X-Account")
	f("X-Device")
}

// Tracing and player headers do not prevent coalescing.
func TestIrrelevantHeadersAllowCoalescing(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			time.Sleep(100 * time.Millisecond)
			io.WriteString(w, "for all") //nolint:errcheck // the cache sees a failed write
		})
		var viewers sync.WaitGroup
		for n := range 5 {
			viewers.Go(func() {
				r.expect(r.get("/api/now", "X-Playback-Session-Id", fmt.Sprint(n), "Traceparent", fmt.Sprint(n),
					"Accept-Language", "de"), 200, "for all", "")
			})
		}
		viewers.Wait()
		r.expectOriginRequests("", 1)
	})
}
