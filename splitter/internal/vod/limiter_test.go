package vod

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// Concurrent opens never use more memory than their origin's limit, although none knows its need in advance. One
// that needs more than the limit runs alone.
func TestOpensAreLimitedByMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 128 << 20
		l := newOpenLimiter(limit, []*mount{{origin: "a"}})
		var inUse, overlaps atomic.Int64
		var opens sync.WaitGroup
		for i := range 60 {
			opens.Go(func() {
				proxytest.Must(t, l.do(t.Context(), "a", func(r *memoryReservation) error {
					size := int64(i%6+1) << 20
					if i == 30 {
						size = 1 << 30
					}
					if err := errors.Join(r.charge(1<<10), r.charge(size)); err != nil {
						return err
					}
					need := min(size*parseExpansion, limit/2)
					if n := inUse.Add(need); n > limit/2 {
						t.Errorf("opens use %d MiB", n>>20)
					} else if n > need {
						overlaps.Add(1)
					}
					time.Sleep(100 * time.Millisecond)
					inUse.Add(-need)
					return nil
				}))
			})
		}
		opens.Wait()
		if overlaps.Load() == 0 {
			t.Error("the opens ran one at a time")
		}
		if !l.total.TryAcquire(limit) {
			t.Error("memory is still reserved")
		}
	})
}

// An origin that stalls fills its own queue. Further opens there are refused at once, queued ones time out or leave
// with their viewers, and other origins are served meanwhile.
func TestStalledOriginDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		media := testMedia(t)
		var stalled atomic.Int64
		l, err := New(Options{Mounts: []string{"/slow/*=/slow/*", "/fast/*=/fast/*"}}, &proxytest.Upstream{
			RoundTripFunc: func(req *http.Request) (*http.Response, error) {
				if strings.HasPrefix(req.URL.Path, "/fast/") {
					return media.RoundTrip(req)
				}
				stalled.Add(1)
				defer stalled.Add(-1)
				<-req.Context().Done()
				return nil, req.Context().Err()
			},
		}, proxytest.Logger(t))
		proxytest.Must(t, err)
		l.ReadThrough(passthroughMode{l})
		const running = minOpenLimit / 2 / minOpenMemory
		ctx, leave := context.WithCancel(t.Context())
		var opens sync.WaitGroup
		var refused atomic.Int64
		for i := range running + maxQueuedOpens + 10 {
			opens.Go(func() {
				_, err := l.OpenPresentation(ctx, fmt.Sprint("/slow/", i))
				if proxy.Refused(err).Reason == proxy.Overloaded {
					refused.Add(1)
				}
			})
		}
		synctest.Wait()
		if stalled.Load() != running || refused.Load() != 10 {
			t.Errorf("%d opens run and %d were refused, want %d and 10", stalled.Load(), refused.Load(), running)
		}
		start := time.Now()
		if status, body := httpGet(ctx, l, "/fast/ts.m3u8/index.m3u8"); status != http.StatusOK ||
			time.Since(start) > 0 {
			t.Errorf("the other origin: %d %s after %v", status, body, time.Since(start))
		}
		time.Sleep(queueTimeout + time.Second)
		if n := refused.Load(); n != 10+maxQueuedOpens {
			t.Errorf("%d opens were refused after the queue timeout, want %d", n, 10+maxQueuedOpens)
		}
		leave()
		synctest.Wait()
		if stalled.Load() != 0 || !l.limiter.total.TryAcquire(minOpenLimit) {
			t.Errorf("%d requests, or their memory, outlive their viewers", stalled.Load())
		}
		opens.Wait()
	})
}

// An open that outgrows its reservation waits for memory and then succeeds, for every kind of file.
func TestOpenRestartsWithMoreMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		origin := testMedia(t)
		origin["progressive.mp4"] = append(origin["progressive.mp4"], zeroBox("free", 1<<20)...)
		origin["fmp4_0.m4s"] = append(origin["fmp4_0.m4s"], zeroBox("free", 1<<20)...)
		for _, name := range []string{"progressive.mp4", "fmp4.m3u8"} {
			l := libraryOver(t, origin, proxytest.Logger(t))
			const taken = minOpenLimit - minOpenMemory
			proxytest.Must(t, l.limiter.total.Acquire(t.Context(), taken))
			time.AfterFunc(time.Second, func() { l.limiter.total.Release(taken) })
			start := time.Now()
			status, body := httpGet(t.Context(), l, "/vod/"+name+"/index.m3u8")
			if status != http.StatusOK || time.Since(start) != time.Second {
				t.Errorf("%s: %d %s after %v, want 200 after 1s", name, status, body, time.Since(start))
			}
		}
	})
}
