package splitter_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// pass lets the clock of a synctest bubble advance.
func pass(d time.Duration) { <-time.After(d) }

// respondToDescribe makes the camera of c answer each DESCRIBE with the status that f returns, or normally for 200.
func respondToDescribe(c *simCluster, f func() int) {
	c.origin.override = func(req *wire.Request) []byte {
		if req.Method != "DESCRIBE" {
			return nil
		}
		if code := f(); code != http.StatusOK {
			return fmt.Appendf(nil, "RTSP/1.0 %d No\r\nCSeq: %s\r\n\r\n", code, req.Header.Get("CSeq"))
		}
		return nil
	}
}

func TestRevokedTicketInThePath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outputs := []string{"/cam/live.mp4", "/cam.flv", "/cam.ts", "/cam/index.m3u8", "/cam/snapshot.mp4"}
		c, link := newCheckingCluster(t)
		other, owner := c.add("other"), c.add("owner")
		viewers := []*edgetest.Watcher{owner.watch(t, "/cam")}
		play := func(seconds int) {
			for range seconds {
				if got := owner.statusFor(t, "player", "/cam/index.m3u8"); got != http.StatusOK {
					t.Fatalf("the player gets %d", got)
				}
				pass(time.Second)
			}
		}
		play(70)
		link.wantRequests(t, 1) // no newcomer, no check

		viewers = append(viewers, other.watch(t, "/cam"))
		other.wantStatus(t, 200, outputs...)
		owner.wantStatus(t, 200, outputs...)
		link.wantRequests(t, 2)

		link.isExpired.Store(true)
		play(31)
		other.wantStatus(t, 403, outputs...)
		owner.wantStatus(t, 403, outputs...)
		link.wantRequests(t, 3)
		play(31)
		edgetest.WaitForPackets(t, viewers, 0, 50)

		link.isExpired.Store(false)
		other.wantStatus(t, 200, outputs...)
	})
}

func TestOnlyARefusalKeepsANewcomerOut(t *testing.T) {
	f := func(code int, delay time.Duration, wantFirst, wantLater int) {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			var requests atomic.Int64
			respondToDescribe(c, func() int {
				if requests.Add(1) == 1 {
					return http.StatusOK
				}
				pass(delay)
				return code
			})
			other, owner := c.add("other"), c.add("owner")
			owner.watch(t, "/cam")
			other.watch(t, "/cam")
			for _, want := range []int{wantFirst, wantLater} {
				pass(45 * time.Second)
				for _, e := range []*simEdge{other, owner} {
					began := time.Now()
					got := e.statusFor(t, "new", "/cam.flv")
					if waited := time.Since(began); got != want || waited > 2*time.Second {
						t.Errorf("%d, %v: %s sends %d after %v, want %d", code, delay, e.name, got, waited, want)
					}
				}
			}
			if requests.Load() != 3 {
				t.Errorf("%d after %v: %d requests, want the pull and two checks", code, delay, requests.Load())
			}
			pass(delay)
		})
	}
	f(403, 0, 403, 403)
	f(404, 0, 404, 404)
	f(400, 0, 200, 200)
	f(453, 0, 200, 200)
	f(500, 0, 200, 200)
	f(503, 0, 200, 200)
	f(200, time.Minute, 200, 200)
}

func TestSlowRefusalStands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSimCluster(t, 0)
		var requests atomic.Int64
		respondToDescribe(c, func() int {
			if requests.Add(1) == 1 {
				return http.StatusOK
			}
			pass(3 * time.Second)
			return http.StatusForbidden
		})
		e := c.add("edge")
		e.watch(t, "/cam")
		for _, want := range []int{200, 403, 403} {
			pass(time.Minute)
			e.wantStatus(t, want, "/cam.flv")
		}
		pass(3 * time.Second)
	})
}

func TestCameraThatDropsTheOlderSession(t *testing.T) {
	f := func(drops bool, wantRequests int64) {
		synctest.Test(t, func(t *testing.T) {
			c := newSimCluster(t, 0)
			var requests atomic.Int64
			respondToDescribe(c, func() int {
				requests.Add(1)
				c.update(func() {
					if n := len(c.cameraConns); drops && n > 1 {
						c.cameraConns[n-2].Close()
					}
				})
				return http.StatusOK
			})
			e := c.add("edge")
			viewer := e.watch(t, "/cam")
			for range 5 {
				pass(time.Minute)
				e.wantStatus(t, 200, "/cam.flv")
			}
			edgetest.WaitForPackets(t, []*edgetest.Watcher{viewer}, 0, 50)
			if requests.Load() != wantRequests {
				t.Errorf("drops %v: %d requests, want %d", drops, requests.Load(), wantRequests)
			}
		})
	}
	f(true, 3) // the pull, one check, and the reconnect
	f(false, 6)
}

// A session without media has not been displaced, whether or not a viewer was checked at its start.
func TestSilentSessionIsNoSignOfAnExclusiveSource(t *testing.T) {
	for name, hasNewcomer := range map[string]bool{"times out": false, "ends after a check": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, link := newCheckingCluster(t)
				var isNextSilent atomic.Bool
				c.origin.play = func(conn net.Conn) {
					if !isNextSilent.Swap(false) {
						c.play(conn)
					}
				}
				survivor, holder := c.add("survivor"), c.add("holder")
				holder.watch(t, "/cam")
				holder.watch(t, "/other")
				pass(time.Minute)
				isNextSilent.Store(true)
				endSession := func() { c.connsByPath["/cam"].Close() }
				c.update(endSession)
				pass(time.Second)
				if hasNewcomer {
					holder.wantStatus(t, 200, "/other.flv")
					c.update(endSession)
				}
				pass(time.Minute)

				link.isExpired.Store(true)
				holder.wantStatus(t, 403, "/cam.flv")
				link.isExpired.Store(false)
				pass(time.Minute)

				viewer := survivor.watch(t, "/cam")
				pass(3*time.Second + 330*time.Millisecond)
				holder.shutDown()
				if !hasEveryFrame(viewer) {
					t.Error("the drain has lost frames")
				}
			})
		})
	}
}

const memberAddr, deniedAddr = "192.0.2.1", "192.0.2.66"

// A guardedStation is a station whose judge may respond in its place.
type guardedStation struct {
	judge          atomic.Pointer[func(*http.Request) int]
	cacheControl   string
	dropsOlder     atomic.Bool
	requests, open atomic.Int64

	mu   sync.Mutex
	last context.CancelFunc
}

func (s *guardedStation) setJudge(f func(*http.Request) int) { s.judge.Store(&f) }

func (s *guardedStation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.requests.Add(1)
	s.open.Add(1)
	defer s.open.Add(-1)
	if judge := s.judge.Load(); judge != nil {
		if code := (*judge)(r); code != http.StatusOK {
			w.WriteHeader(code)
			return
		}
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	s.mu.Lock()
	if s.dropsOlder.Load() {
		s.last()
	}
	s.last = cancel
	s.mu.Unlock()
	newCheckingStation(&linkChecker{}, s.cacheControl)(w, r.WithContext(ctx))
}

func (s *guardedStation) want(t *testing.T, requests, open int64) {
	t.Helper()
	pass(time.Second)
	if s.requests.Load() != requests || s.open.Load() != open {
		t.Errorf("%d requests and %d open, want %d and %d", s.requests.Load(), s.open.Load(), requests, open)
	}
}

// shareStation returns an edge at which a member listens to s, whose requests are counted from now on.
func shareStation(t *testing.T, s *guardedStation) pipeEdge {
	e, _ := startTier(t, s)
	e.wantListener(t, memberAddr, 200)
	pass(10 * time.Second)
	s.requests.Store(0)
	return e
}

// wantListener requests the station from an address, and keeps listening.
func (e pipeEdge) wantListener(t *testing.T, addr string, want int) {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://edge/radio", nil)
	req.Header.Set("X-Forwarded-For", addr)
	res, err := e.client.Do(req)
	if err != nil {
		t.Error(err)
		return
	}
	proxytest.Go(t, func(context.Context) {
		defer res.Body.Close()
		io.Copy(io.Discard, res.Body) // it ends with the test
	})
	if res.StatusCode != want {
		t.Errorf("%s gets %d, want %d", addr, res.StatusCode, want)
	}
}

func denyWith(code int) func(*http.Request) int {
	return func(r *http.Request) int {
		if strings.HasPrefix(r.Header.Get("X-Forwarded-For"), deniedAddr) {
			return code
		}
		return http.StatusOK
	}
}

func TestListenerIsCheckedWithItsAddress(t *testing.T) {
	f := func(code int, cacheControl, rule string, want int, wantRequests int64) {
		synctest.Test(t, func(t *testing.T) {
			s := &guardedStation{cacheControl: cacheControl}
			s.setJudge(denyWith(code))
			e := shareStation(t, s)
			e.setRule(t, rule)
			e.wantListener(t, deniedAddr, want)
			e.wantListener(t, "192.0.2.2", 200)
			e.wantListener(t, "192.0.2.2", 200)
			s.want(t, wantRequests, 1)
		})
	}
	// The first refusal costs the check, a repetition of the pull's request, and the listener's own request.
	f(403, "no-cache", "", 403, 4)
	f(404, "", "", 404, 4)
	f(451, "public, max-age=0", "", 451, 4)
	f(500, "", "", 200, 2)
	f(503, "", "", 200, 2)
	f(403, "max-age=3600", "", 200, 0)
	f(403, "", "/radio#public", 200, 0)
	f(403, "", "/radio#ttl=5s", 200, 0)
}

func TestAccountThatRefusesASecondConnection(t *testing.T) {
	f := func(hasAccepted bool, want int) {
		synctest.Test(t, func(t *testing.T) {
			s := &guardedStation{}
			e := shareStation(t, s)
			if hasAccepted {
				e.wantListener(t, "192.0.2.2", 200)
			}
			s.setJudge(func(*http.Request) int { return http.StatusForbidden })
			for i := range 5 {
				e.wantListener(t, fmt.Sprint("192.0.2.1", i), want)
			}
			if !hasAccepted {
				s.want(t, 2, 1)
			}
		})
	}
	f(false, 200)
	f(true, 403) // the station has been withdrawn
}

func TestAccountThatDropsTheOlderConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &guardedStation{}
		e := shareStation(t, s)
		s.dropsOlder.Store(true)
		for i := range 5 {
			e.wantListener(t, fmt.Sprint("192.0.2.1", i), 200)
			pass(time.Minute)
		}
		s.want(t, 2, 1) // one check, and the reconnect
	})
}

// A pull that has outlasted a check is not taken for the victim of a later one.
func TestLostPullDoesNotEndTheChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &guardedStation{}
		s.setJudge(denyWith(403))
		e := shareStation(t, s)
		s.mu.Lock()
		endPull := s.last
		s.mu.Unlock()
		e.wantListener(t, "192.0.2.2", 200)
		pass(10 * time.Second)
		e.wantListener(t, "192.0.2.3", 200)
		endPull()
		pass(10 * time.Second)
		e.wantListener(t, deniedAddr, 403)
	})
}

func TestCrowdOfListeners(t *testing.T) {
	f := func(delay time.Duration, wantDenied int) {
		synctest.Test(t, func(t *testing.T) {
			s := &guardedStation{}
			e := shareStation(t, s)
			var pending atomic.Int64
			s.setJudge(func(r *http.Request) int {
				defer pending.Add(-1)
				if n := pending.Add(1); n > 256+1 { // and the denied listener's own request
					t.Errorf("%d requests at once", n)
				}
				select {
				case <-time.After(delay):
				case <-r.Context().Done():
				}
				return denyWith(403)(r)
			})
			began := time.Now()
			var crowd sync.WaitGroup
			for i := range 400 {
				crowd.Go(func() { e.wantListener(t, fmt.Sprintf("10.0.%d.%d", i/200, i%200), 200) })
			}
			synctest.Wait()
			e.wantListener(t, deniedAddr, wantDenied)
			crowd.Wait()
			if waited := time.Since(began); waited > 2100*time.Millisecond {
				t.Errorf("the crowd has waited for %v", waited)
			}
		})
	}
	f(100*time.Millisecond, 403)
	f(time.Hour, 200)
}
