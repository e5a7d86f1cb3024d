package cache

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestFillWaitsLongerIfNothingElseCouldAnswer(t *testing.T) {
	type scene struct {
		isSet, hasCopy, isFull bool
		origins                int
		late                   time.Duration
	}
	f := func(s scene, code int, after time.Duration) {
		inBubble(t, func(t bubble) {
			var late atomic.Int64
			withOrigins := func(u proxy.Upstream) proxy.Upstream {
				return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
					o.Attempts.SetOrigins(s.origins)
					o.Attempts.WatchLimit(func() bool { return s.isFull })
					return u.Fetch(req, o)
				}}
			}
			r := startCacheWith(t, withOrigins, func(w http.ResponseWriter, req *http.Request) {
				proxy.Sleep(req.Context(), time.Duration(late.Load()))
				serveText("text", "Cache-Control", "max-age=1, stale-if-error=600")(w, req)
			}, func(o *Options) { o.Timeout, o.isDefaultTimeout = 30*time.Second, !s.isSet })
			if s.hasCopy {
				r.get("/subtitles")
				pass(2 * time.Second)
			}
			late.Store(int64(s.late))
			began := time.Now()
			if got := r.get("/subtitles"); got.StatusCode != code || time.Since(began) != after {
				t.Errorf("%+v: %d after %v, want %d after %v", s, got.StatusCode, time.Since(began), code, after)
			}
		})
	}
	const slow = 40 * time.Second
	f(scene{late: slow}, 200, slow)
	f(scene{late: time.Hour}, 504, time.Minute)
	f(scene{late: slow, isSet: true}, 504, 30*time.Second)
	f(scene{late: slow, origins: 2}, 504, 30*time.Second)
	f(scene{late: slow, isFull: true}, 504, 30*time.Second)
	f(scene{late: slow, hasCopy: true}, 200, 30*time.Second)
}

func TestFillWithoutViewersGetsNoExtraTime(t *testing.T) {
	inBubble(t, func(t bubble) {
		ended := make(chan time.Time, 1)
		r := startCache(t, func(_ http.ResponseWriter, req *http.Request) {
			<-req.Context().Done()
			ended <- time.Now()
		}, func(o *Options) { o.Timeout, o.isDefaultTimeout = 30*time.Second, true })
		r.client.Timeout = 3 * time.Second
		began := time.Now()
		r.try("GET", "/a.mp4")
		if after := (<-ended).Sub(began); after != 30*time.Second {
			t.Errorf("the fill ended after %v", after)
		}
	})
}
