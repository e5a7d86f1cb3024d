package cluster

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
)

// pipeRig returns a peerFixture on in-memory pipes, for a synctest bubble.
func pipeRig(t *testing.T, serve http.HandlerFunc) *peerFixture {
	t.Helper()
	pipes := proxytest.NewPipeListener()
	r := newPeerFixtureOn(t, pipes, serve)
	r.origin.RoundTripFunc = func(*http.Request) (*http.Response, error) { return fakeResponse(200, "origin"), nil }
	return r
}

// timedGet requests path, and returns the body and the elapsed time.
func (r *peerFixture) timedGet(path string) (body string, after time.Duration) {
	r.t.Helper()
	began := time.Now()
	body, err := r.get(path, "cache:"+path)
	if err != nil {
		r.t.Errorf("%s: %v", path, err)
	}
	return body, time.Since(began)
}

// A hung peer delays one request by a second. It gets requests again as soon as it recovers.
func TestHungPeerIsExcluded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("far")) }) //nolint:errcheck
		f := func(want string, lowest, highest time.Duration) {
			t.Helper()
			if got, after := r.timedGet("/a"); got != want || after < lowest || after > highest {
				t.Errorf("%q after %v, want %q after %v to %v", got, after, want, lowest, highest)
			}
		}
		f("far", 0, 0)
		r.isHung.Store(true)
		f("origin", 1, time.Second)
		f("origin", 0, 0)
		for range 20 { // no request waits for it again
			r.probeExcluded()
			f("origin", 0, 0)
		}
		r.isHung.Store(false)
		r.probeExcluded()
		f("far", 0, 0)
	})
}

func TestReturnOfAPausedPeerIsNoticedAtOnce(t *testing.T) {
	for pause := 1100 * time.Millisecond; pause < 4*time.Second; pause += 300 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "far") })
			r.c.tuning.tickInterval = time.Second
			go r.probeLoop(t.Context())
			r.isHung.Store(true)
			r.timedGet("/a")
			<-time.After(pause)
			r.isHung.Store(false)
			<-time.After(peerProbeTimeout + 2*probeResultTTL) // this fixture drops the probe that was waiting
			if got, _ := r.timedGet("/a"); got != "far" {
				t.Errorf("a peer that was excluded for %v still is", pause)
			}
		})
	}
}

// A peer whose origin is slow does not count as hung.
func TestSlowPeerIsNotExcluded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) {
			<-time.After(3 * time.Second)
			w.Write([]byte("far")) //nolint:errcheck
		})
		if got, after := r.timedGet("/a"); got != "far" || after != 3*time.Second {
			t.Errorf("%q after %v", got, after)
		}
	})
}

// A peer is probed at most ten times per second, however many requests wait for it.
func TestProbesAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { <-time.After(3 * time.Second) })
		var all sync.WaitGroup
		for i := range 200 {
			all.Go(func() {
				<-time.After(time.Duration(i) * time.Millisecond)
				r.timedGet("/a")
			})
		}
		all.Wait()
		if n := r.conns.Load() - 200; n > 35 {
			t.Errorf("%d probes in three seconds", n)
		}
	})
}

// If a peer hangs in the middle of a body, the origin takes over within a second.
func TestBodyFromHungPeerResumesAtOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r *peerFixture
		r = pipeRig(t, func(w http.ResponseWriter, req *http.Request) {
			w.Header().Set("Etag", `"v1"`)
			w.Header().Set("Content-Length", "8")
			w.Write([]byte("half")) //nolint:errcheck
			w.(http.Flusher).Flush()
			r.isHung.Store(true)
			<-req.Context().Done()
		})
		r.origin.RoundTripFunc = func(req *http.Request) (*http.Response, error) {
			return fakeResponse(206, "rest", "Content-Range",
				strings.Replace(req.Header.Get("Range"), "=", " ", 1)+"/8", "Etag", `"v1"`), nil
		}
		if got, after := r.timedGet("/a"); got != "halfrest" || after > time.Second {
			t.Errorf("%q after %v", got, after)
		}
	})
}

// A read from a hung peer fails, so that the pull can reconnect elsewhere.
func TestPullFromHungPeerFails(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	r.probeTimeout = peerProbeTimeout
	link := r.pull()
	defer link.Close()
	r.isHung.Store(true)
	if _, err := link.Read(make([]byte, 1)); !errors.Is(err, errHung) {
		t.Errorf("read: %v", err)
	}
	if s := r.status(); s.Exclusions == 0 {
		t.Errorf("the peer is not excluded: %+v", s)
	}
}

func TestExclusionEndsPendingDial(t *testing.T) {
	t.Parallel()
	r := newPeerFixture(t, func(http.ResponseWriter, *http.Request) {})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	far := r.c.currentView().edges[1]
	far.Gossip = l.Addr().(*net.TCPAddr).AddrPort()
	r.c.dial = r.c.dialTLS
	result := make(chan error, 1)
	go func() {
		_, err := r.dialRTSP(t.Context(), &far)
		result <- err
	}()
	conn, err := l.Accept()
	proxytest.Must(t, err)
	defer conn.Close()
	r.exclude(&far, errHung)
	if err := <-result; !errors.Is(err, errHung) {
		t.Errorf("the dial ended with %v", err)
	}
}

func TestOnlyAFailedProbeExcludes(t *testing.T) {
	f := func(name string, want bool, prepare func(r *peerFixture, far *contact)) {
		synctest.Test(t, func(t *testing.T) {
			r := pipeRig(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
			r.delay.Store(int64(800 * time.Millisecond))
			prepare(r, r.c.currentView().edges[1].contact)
			r.timedGet("/a")
			if got := r.status().Exclusions > 0; got != want {
				t.Errorf("%s: excluded is %v", name, got)
			}
		})
	}
	f("late probe", true, func(*peerFixture, *contact) {})
	f("failed request", false, func(r *peerFixture, _ *contact) { r.delay.Store(0) })
	f("recent media", false, func(_ *peerFixture, far *contact) { far.observeMedia() })
	f("distant peer", false, func(_ *peerFixture, far *contact) {
		far.observeRoundTrip(time.Now().Add(-300 * time.Millisecond))
	})
	f("starved of CPU", false, func(r *peerFixture, _ *contact) {
		r.delay.Store(int64(time.Minute))
		r.after = func(d time.Duration) <-chan time.Time { return time.After(2 * d) }
	})
	f("out of descriptors", false, func(r *peerFixture, _ *contact) {
		r.c.dial = func(context.Context, *Node, string) (net.Conn, error) { return nil, syscall.EMFILE }
	})
}

func TestViewerDeadlineDoesNotExclude(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, nil)
		r.isHung.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "/a", nil)
		if _, err := r.AskEdge("edge far", req); err == nil || r.status().Exclusions > 0 {
			t.Errorf("%v, %+v", err, r.status())
		}
	})
}

func TestFillOfDeadOwnerGoesToNextEdge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := pipeRig(t, func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("far")) }) //nolint:errcheck
		v, dial := r.c.currentView(), r.c.dial
		dead := Identity{Name: "dead", ID: newID("dead"), Role: Edge, Modes: []string{"cache"}}
		v.edges = append(v.edges, Node{Identity: dead, State: Alive})
		v.nodes = v.edges
		r.c.dial = func(ctx context.Context, n *Node, protocol string) (net.Conn, error) {
			if n.Name == "dead" {
				return nil, syscall.ECONNREFUSED
			}
			return dial(ctx, n, protocol)
		}
		for _, name := range "abcdefgh" {
			if got, _ := r.timedGet("/" + string(name)); got != "far" {
				t.Errorf("/%c came from %q", name, got)
			}
		}
		if n := r.status().Exclusions; n != 1 {
			t.Errorf("%d exclusions", n)
		}
	})
}
