package cache

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/proxytest"
)

// A lateReply is an origin's status, and the delay before it.
type lateReply struct {
	after time.Duration
	code  int // 0 breaks the connection
}

var lostReply = lateReply{time.Hour, 200}

// startLateOrigin starts a cache with the default timeout. Its origin takes limit requests at once, unless that is 0,
// and answers the requests in turn with replies.
func startLateOrigin(t bubble, limit int32, replies ...lateReply) *testCache {
	var asked, running atomic.Int32
	withLimit := func(u proxy.Upstream) proxy.Upstream {
		return &proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
			running.Add(1)
			defer running.Add(-1)
			search.AttemptsOf(req.Context()).WatchLimit(func() bool { return running.Load() == limit })
			return u.RoundTrip(req)
		}}
	}
	return startCacheWith(t, withLimit, func(w http.ResponseWriter, req *http.Request) {
		reply := replies[min(int(asked.Add(1)), len(replies))-1]
		proxy.Sleep(req.Context(), reply.after)
		if reply.code == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Cache-Control", "max-age=600")
		w.WriteHeader(reply.code)
		w.Write([]byte("media"))
	}, func(o *Options) { o.Timeout, o.isDefaultTimeout = 30*time.Second, true })
}

func TestLateFillIsSentTwice(t *testing.T) {
	const s = time.Second
	type scene struct {
		target   string
		limit    int32
		replies  []lateReply
		arrivals []time.Duration // of the viewers after the first
	}
	f := func(name string, sc scene, code int, after time.Duration, requests int) {
		inBubble(t, func(t bubble) {
			r := startLateOrigin(t, sc.limit, sc.replies...)
			began := time.Now()
			var viewers sync.WaitGroup
			for _, delay := range append(sc.arrivals, 0) {
				viewers.Go(func() {
					pass(delay)
					got := r.get(sc.target)
					if took := time.Since(began); got.StatusCode != code || took != max(after, delay) {
						t.Errorf("%s: %d after %v, want %d after %v", name, got.StatusCode, took, code, after)
					}
				})
			}
			viewers.Wait()
			if n := len(r.origin.requests("")); n != requests {
				t.Errorf("%s: %d origin requests, want %d", name, n, requests)
			}
		})
	}
	retries := []time.Duration{s, 10 * s, 10 * s, 20 * s}
	lost := []lateReply{lostReply, {0, 200}}
	f("lost segment", scene{"/a.ts", 0, lost, retries}, 200, 10*s, 2)
	f("lost film", scene{"/a.mp4", 0, lost, retries}, 200, 10*s, 2)
	f("lost playlist", scene{"/a.m3u8", 0, lost, retries[:3]}, 200, 10*s, 2)
	f("lost at an origin with room", scene{"/a.ts", 2, lost, retries}, 200, 10*s, 2)
	f("no retry", scene{"/a.ts", 0, lost, []time.Duration{8 * s}}, 504, 60*s, 1)
	f("origin at its limit", scene{"/a.ts", 1, lost, retries}, 504, 30*s, 1)
	f("blocking reload", scene{"/a.m3u8?_HLS_msn=9", 0, []lateReply{{25 * s, 200}}, retries}, 200, 25*s, 1)
	f("hung origin", scene{"/a.ts", 0, []lateReply{lostReply}, retries}, 504, 60*s, 2)
	f("first breaks", scene{"/a.ts", 0, []lateReply{{11 * s, 0}, {2 * s, 200}}, retries}, 200, 12*s, 2)
	f("first is superseded", scene{"/a.ts", 0, []lateReply{{11 * s, 503}, {20 * s, 200}}, retries}, 200, 30*s, 2)
	f("both fail", scene{"/a.ts", 0, []lateReply{{11 * s, 503}, {2 * s, 500}}, retries[:3]}, 503, 12*s, 2)
	f("first lacks it", scene{"/a.ts", 0, []lateReply{{11 * s, 404}, lostReply}, retries[:3]}, 404, 11*s, 2)

	slow := lateReply{45 * s, 200}
	f("slow transcoder", scene{"/a.ts", 0, []lateReply{slow}, retries}, 200, 45*s, 2)
	f("slow transcoder with two places", scene{"/a.ts", 2, []lateReply{slow}, retries}, 200, 45*s, 2)
	for _, code := range []int{0, 302, 404, 429, 503} {
		f("transcoder that refuses a second request", scene{"/a.ts", 0, []lateReply{slow, {0, code}}, retries},
			200, 45*s, 2)
	}
}

// A long poll is held back by design, and may deliver each message only once.
func TestLateDocumentIsSentOnce(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startLateOrigin(t, 0, lateReply{25 * time.Second, 200}).withoutViewer()
		var viewers sync.WaitGroup
		viewers.Go(func() { r.get("/poll") })
		pass(10 * time.Second)
		r.expect(r.get("/poll"), 200, "media", "collapsed")
		viewers.Wait()
		r.expectOriginRequests("", 1)
	})
}

func TestLateSliceIsSentTwice(t *testing.T) {
	body := randomBytes(8 << 20)
	f := func(retry string, after time.Duration) {
		inBubble(t, func(t bubble) {
			var asked atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if asked.Add(1) == 2 {
					<-req.Context().Done()
					return
				}
				serveFile(body, `"a"`)(w, req)
			}, func(o *Options) { o.Timeout = 30 * time.Second })
			r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, body[:10], "")
			began := time.Now()
			var viewers sync.WaitGroup
			viewers.Go(func() {
				pass(10 * time.Second)
				r.expect(r.get("/a.mp4", "Range", retry), 206, "*", "")
			})
			r.expect(r.get("/a.mp4", "Range", "bytes=5000000-5000009"), 206, body[5000000:5000010], "")
			if took := time.Since(began); took != after {
				t.Errorf("beside %s, the slice took %v, want %v", retry, took, after)
			}
			viewers.Wait()
		})
	}
	f("bytes=5000000-5000009", 10*time.Second)
	f("bytes=0-9", 30*time.Second) // it does not wait for that slice
}
