package cache

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/cache/internal/originbody"
	"weir/cache/internal/sharing"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A lateReply is an origin's status, and the delay before it.
type lateReply struct {
	after time.Duration
	code  int // 0 breaks the connection
}

var lostReply = lateReply{time.Hour, 200}

// startLateOrigin starts a cache with the default timeout. Its origin takes limit requests at once, unless that is 0,
// and answers the requests in turn with replies. The body is the number of the reply.
func startLateOrigin(t bubble, limit int32, replies ...lateReply) *testCache {
	var asked, running atomic.Int32
	withLimit := func(u proxy.Upstream) proxy.Upstream {
		return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
			attempts := o.Attempts
			if limit > 0 && attempts.IsRepeat() && running.Load()+2 >= limit {
				return nil, &proxy.Refusal{Reason: proxy.Full}
			}
			running.Add(1)
			defer running.Add(-1)
			attempts.WatchLimit(func() bool { return running.Load() == limit })
			return u.Fetch(req, o)
		}}
	}
	return startCacheWith(t, withLimit, func(w http.ResponseWriter, req *http.Request) {
		n := min(int(asked.Add(1)), len(replies))
		proxy.Sleep(req.Context(), replies[n-1].after)
		if replies[n-1].code == 0 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Cache-Control", "max-age=600")
		w.WriteHeader(replies[n-1].code)
		fmt.Fprint(w, n)
	}, func(o *Options) { o.Timeout, o.isDefaultTimeout = 30*time.Second, true })
}

// giveUp requests target, and disconnects after a timeout.
func (r *testCache) giveUp(timeout time.Duration, target string, headers ...string) {
	impatient := *r
	impatient.client = &http.Client{Transport: r.client.Transport, Timeout: timeout}
	if got := impatient.try("GET", target, headers...); got.err == nil {
		r.t.Errorf("%s gets %d within %v", target, got.StatusCode, timeout)
	}
}

func TestLateFillIsSentTwice(t *testing.T) {
	const s = time.Second
	type scene struct {
		target   string
		limit    int32
		replies  []lateReply
		arrivals []time.Duration // of the client's requests after the first
	}
	f := func(name string, sc scene, code int, after time.Duration, requests int) {
		inBubble(t, func(t bubble) {
			r := startLateOrigin(t, sc.limit, sc.replies...).public()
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
	f("lost at an origin with room", scene{"/a.ts", 4, lost, retries}, 200, 10*s, 2)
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
	f("slow transcoder without headroom", scene{"/a.ts", 3, []lateReply{slow}, retries}, 200, 45*s, 1)
	for _, code := range []int{0, 202, 204, 302, 404, 429, 503} {
		f("transcoder that refuses a second request", scene{"/a.ts", 0, []lateReply{slow, {0, code}}, retries},
			200, 45*s, 2)
	}
}

func TestOnlyRetryCausesSecondRequest(t *testing.T) {
	const s = time.Second
	f := func(name string, want string, before func(r *testCache), headers ...string) {
		inBubble(t, func(t bubble) {
			r := startLateOrigin(t, 0, lateReply{25 * s, 200}, lateReply{0, 200}).public()
			before(r)
			if got := r.get("/a.ts", headers...); got.body != want {
				t.Errorf("%s: the reply is %q, want %q", name, got.body, want)
			}
		})
	}
	hlsjs := func(r *testCache) { r.giveUp(10*s, "/a.ts") }
	f("retry", "2", hlsjs)
	f("other address", "1", hlsjs, clientHeader, "192.0.2.2")
	f("other player", "1", hlsjs, "User-Agent", "VLC")
	f("early retry", "1", func(r *testCache) { r.giveUp(8*s, "/a.ts") })
	f("two early retries", "2", func(r *testCache) {
		r.giveUp(8*s, "/a.ts")
		r.giveUp(8*s, "/a.ts")
	})
	f("return after a short wait", "1", func(r *testCache) {
		r.giveUp(2*s, "/a.ts")
		pass(10 * s)
	})
	f("retry of a later viewer", "1", func(r *testCache) {
		r.giveUp(8*s, "/a.ts", clientHeader, "192.0.2.2")
		r.giveUp(4*s, "/a.ts")
	})
	f("retry after more clients than are remembered", "2", func(r *testCache) {
		var crowd sync.WaitGroup
		for i := range 2 * maxWaits {
			crowd.Go(func() { r.giveUp(2*s, "/a.ts", "User-Agent", fmt.Sprint(i)) })
		}
		crowd.Wait()
		waits := &r.store.table.findFill("/a.ts", time.Now(), func(*cacheFill) bool { return true }).race.waits
		waits.mu.Lock()
		if n := len(waits.waits); n != maxWaits {
			t.Errorf("%d waits are remembered", n)
		}
		waits.mu.Unlock()
		synctest.Wait()
		hlsjs(r)
	})
}

func TestFirstAnswerReplacesSecond(t *testing.T) {
	f := func(first lateReply, want string, requests int) {
		inBubble(t, func(t bubble) {
			r := startLateOrigin(t, 0, first, lateReply{0, 200}, lateReply{0, 200}).public()
			r.giveUp(10*time.Second, "/a.mp4")
			r.expect(r.get("/a.mp4"), 200, "2", "")
			r.expect(r.get("/a.mp4", clientHeader, "192.0.2.2"), 200, "2", "hit")
			pass(time.Minute)
			r.expect(r.get("/a.mp4"), 200, want, "")
			r.expect(r.get("/a.mp4"), 200, want, "hit")
			r.expectOriginRequests("", requests)
		})
	}
	f(lateReply{14 * time.Second, 200}, "1", 2)
	f(lateReply{45 * time.Second, 200}, "1", 2)
	f(lateReply{14 * time.Second, 500}, "3", 3)
	f(lostReply, "3", 3)
}

// Without the edge, only the first viewer would get the answer to the first request.
func TestLeaderAwaitsItsOwnAnswer(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startLateOrigin(t, 0, lateReply{14 * time.Second, 200}, lateReply{0, 200}).public()
		var viewers sync.WaitGroup
		viewers.Go(func() { r.expect(r.get("/a.mp4", clientHeader, "192.0.2.2"), 200, "1", "") })
		synctest.Wait()
		viewers.Go(func() { r.expect(r.get("/a.mp4", clientHeader, "192.0.2.3"), 200, "2", "") })
		r.giveUp(10*time.Second, "/a.mp4")
		r.expect(r.get("/a.mp4"), 200, "2", "")
		viewers.Wait()
	})
}

// The origin's answer to a retry admits no other viewer, whether that has waited for the first fill or comes later.
func TestSecondFillAdmitsOnlyItsViewer(t *testing.T) {
	inBubble(t, func(t bubble) {
		var asked atomic.Int32
		r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
			if asked.Add(1) == 1 {
				<-req.Context().Done()
			}
			if req.Header.Get("X-Forwarded-For") != "203.0.113.1" {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			serveFile("media", `"a"`)(w, req)
		}, func(o *Options) { o.Timeout = 30 * time.Second })
		var viewers sync.WaitGroup
		for _, delay := range []time.Duration{time.Second, 12 * time.Second} {
			viewers.Go(func() {
				pass(delay)
				r.expect(r.get("/a.mp4", clientHeader, "192.0.2.2"), 403, "", "")
			})
		}
		r.giveUp(10*time.Second, "/a.mp4")
		r.expect(r.get("/a.mp4"), 200, "media", "")
		viewers.Wait()
	})
}

// A long poll is held back by design, and may deliver each message only once.
func TestLateDocumentIsSentOnce(t *testing.T) {
	inBubble(t, func(t bubble) {
		r := startLateOrigin(t, 0, lateReply{25 * time.Second, 200}).withoutViewer()
		var viewers sync.WaitGroup
		viewers.Go(func() { r.get("/poll") })
		pass(10 * time.Second)
		r.expect(r.get("/poll"), 200, "1", "collapsed")
		viewers.Wait()
		r.expectOriginRequests("", 1)
	})
}

func TestLateSliceIsSentTwice(t *testing.T) {
	body := randomBytes(8 << 20)
	f := func(retry, client string, after time.Duration) {
		inBubble(t, func(t bubble) {
			var asked atomic.Int32
			r := startCache(t, func(w http.ResponseWriter, req *http.Request) {
				if asked.Add(1) == 2 {
					<-req.Context().Done()
					return
				}
				serveFile(body, `"a"`)(w, req)
			}, func(o *Options) { o.Timeout = 30 * time.Second }).public()
			r.expect(r.get("/a.mp4", "Range", "bytes=0-9"), 206, body[:10], "")
			began := time.Now()
			var viewers sync.WaitGroup
			viewers.Go(func() {
				pass(10 * time.Second)
				r.expect(r.get("/a.mp4", "Range", retry, clientHeader, client), 206, "*", "")
			})
			r.expect(r.get("/a.mp4", "Range", "bytes=5000000-5000009"), 206, body[5000000:5000010], "")
			if took := time.Since(began); took != after {
				t.Errorf("beside %s, the slice took %v, want %v", retry, took, after)
			}
			viewers.Wait()
		})
	}
	f("bytes=5000000-5000009", "", 10*time.Second)
	f("bytes=5000000-5000009", "192.0.2.2", 30*time.Second)
	f("bytes=0-9", "", 30*time.Second) // it does not wait for that slice
}

// The owning edge has the first two slices of each response, and has lost its request for the next.
func TestRetryBypassesStalledOwner(t *testing.T) {
	body := randomBytes(8 << 20)
	f := func(client string, isDirect bool, headers ...string) {
		inBubble(t, func(t bubble) {
			var direct atomic.Int32
			throughOwner := func(u proxy.Upstream) proxy.Upstream {
				return &proxytest.Upstream{FetchFunc: func(req *http.Request, o proxy.FetchOptions) (*http.Response, error) {
					res, err := u.Fetch(req, o)
					if err != nil || o.SharedKey == "" {
						direct.Add(1)
						return res, err
					}
					res.Header.Set("Cache-Status", sharing.EdgePrefix+"owner; hit")
					stall := readerFunc(func([]byte) (int, error) {
						<-req.Context().Done()
						return 0, req.Context().Err()
					})
					res.Body = originbody.ReadCloser{
						Reader: io.MultiReader(io.LimitReader(res.Body, 2<<20), stall), Closer: res.Body,
					}
					return res, nil
				}}
			}
			r := startCacheWith(t, throughOwner, serveFile(body, `"a"`),
				func(o *Options) { o.Timeout = 30 * time.Second }).public()
			r.env.Neighbors.Edges = someEdges{}
			r.giveUp(10*time.Second, "/a.mp4", headers...)
			headers = append(headers, clientHeader, client)
			if isDirect {
				began := time.Now()
				if got := r.get("/a.mp4", headers...); got.body != body || time.Since(began) > 0 {
					t.Errorf("%v: the retry gets %d bytes after %v", headers, len(got.body), time.Since(began))
				}
			} else {
				r.giveUp(5*time.Second, "/a.mp4", headers...)
			}
			if n := direct.Load(); (n > 0) != isDirect {
				t.Errorf("%v: %d requests bypass the owner", headers, n)
			}
		})
	}
	f("", true)
	f("", true, "Range", "bytes=0-")
	f("192.0.2.2", false, "Range", "bytes=0-")
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

type someEdges struct{ proxy.PeerRequester }
