package front

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// blockingViewers provides handlers that block until they are canceled, and records when that happens.
type blockingViewers struct {
	started sync.WaitGroup // done once per viewer
	start   time.Time      // start of the drain

	mu         sync.Mutex
	canceledAt []time.Duration
}

func (s *blockingViewers) block(ctx context.Context) {
	s.started.Done()
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.canceledAt = append(s.canceledAt, time.Since(s.start))
}

func (s *blockingViewers) handler() fakeHandler {
	return fakeHandler{
		rtsp: func(ctx context.Context, _ *proxy.RTSPConn) { s.block(ctx) },
		http: func(_ http.ResponseWriter, r *http.Request) { s.block(r.Context()) },
	}
}

// drain connects n RTSP and m HTTP viewers and stops the front. It returns when each was canceled and when Run
// returned.
func drain(t *testing.T, n, m int, configure ...func(*testFront)) (canceled []time.Duration, ran time.Duration) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &blockingViewers{}
		d := startFrontOnPipes(t, s.handler())
		s.started.Add(n + m)
		for range n {
			d.sendRTSP(t, describe)
		}
		for range m {
			c := d.sendHTTP(t, get)
			go c.Read(make([]byte, 1)) //nolint:errcheck // writes to a pipe block until it is read
		}
		s.started.Wait()
		s.start = time.Now()
		for _, c := range configure {
			c(d)
		}
		d.stop()
		<-d.done
		canceled, ran = s.canceledAt, time.Since(s.start)
	})
	return canceled, ran
}

// Viewers that are disconnected together reconnect together, so the disconnects are spread over the last tenth of the
// timeout.
func TestDrainSpreadsDisconnects(t *testing.T) {
	f := func(rtsp, http int, want ...float64) {
		t.Helper()
		canceled, ran := drain(t, rtsp, http)
		var got []float64
		for _, d := range canceled {
			got = append(got, d.Seconds())
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d RTSP and %d HTTP viewers were canceled after %v s, want %v", rtsp, http, got, want)
		}
		if ran > 101*time.Second {
			t.Errorf("Run returned after %v", ran)
		}
	}
	f(0, 0)
	f(1, 0, 90)
	f(5, 0, 90, 92, 94, 96, 98)
	f(0, 4, 90, 92.5, 95, 97.5)
	f(3, 2, 90, 92, 94, 96, 98)
}

func TestDrainTimeout(t *testing.T) {
	f := func(timeout time.Duration, first, ran time.Duration) {
		t.Helper()
		canceled, took := drain(t, 2, 1, func(d *testFront) { d.SetDrainTimeout(timeout) })
		if len(canceled) != 3 || canceled[0] != first || took > ran {
			t.Errorf("timeout %v: canceled after %v, Run took %v, want from %v, at most %v", timeout, canceled,
				took, first, ran)
		}
	}
	f(3*time.Second, 2700*time.Millisecond, 4*time.Second)
	f(0, 0, time.Second)
}

// Run returns as soon as the last viewer has left.
func TestDrainEndsEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		end := make(chan struct{})
		d := startFrontOnPipes(t, fakeHandler{
			rtsp: func(ctx context.Context, c *proxy.RTSPConn) { drainReads(c) }, //nolint:errcheck
			http: func(w http.ResponseWriter, r *http.Request) {
				<-end
				if r.Context().Err() != nil {
					t.Error("the request was canceled")
				}
				io.WriteString(w, "whole") //nolint:errcheck
			},
		})
		r, h := d.sendRTSP(t, describe), d.sendHTTP(t, get)
		synctest.Wait()
		d.stop()
		synctest.Wait()
		for _, dial := range []func() (net.Conn, error){d.dialRTSP, d.dialHTTP} {
			if _, err := dial(); err == nil {
				t.Error("a new viewer was accepted while draining")
			}
		}
		if d.Ready() == nil {
			t.Error("ready while draining")
		}
		start := time.Now()
		advanceClock(20 * time.Second)
		r.Close()
		advanceClock(20 * time.Second)
		select {
		case <-d.done:
			t.Fatal("Run returned before the last viewer left")
		default:
		}
		close(end)
		if _, body := h.readHTTP(); body != "whole" {
			t.Errorf("read %q", body)
		}
		<-d.done
		if took := time.Since(start); took > 41*time.Second {
			t.Errorf("Run returned %v after the drain began, want just after 40s", took)
		}
	})
}

// The drain timeout also applies to a client that only sent OPTIONS, and to one that does not read its response.
func TestDrainClosesIdleAndStalledClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := startFrontOnPipes(t, fakeHandler{http: func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, strings.Repeat("x", 1<<20)) //nolint:errcheck // the client does not read
		}})
		r := d.sendRTSP(t, options)
		r.readRTSP()
		d.sendHTTP(t, get)
		synctest.Wait()
		start := time.Now()
		d.stop()
		<-d.done
		if took := time.Since(start); took < 90*time.Second || took > 101*time.Second {
			t.Errorf("Run returned after %v, want 1m30s to 1m40s", took)
		}
	})
}

// A hijacked connection is drained like any other.
func TestDrainWaitsForUpgrades(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		d := startFrontOnPipes(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
			c, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer c.Close()
			<-r.Context().Done()
			ended <- r.Context().Err()
		}})
		d.sendHTTP(t, get)
		synctest.Wait()
		start := time.Now()
		d.stop()
		<-ended
		if got := time.Since(start); got != 90*time.Second {
			t.Errorf("disconnected after %v, want 1m30s", got)
		}
		<-d.done
	})
}

func TestRunWaitsForHandlers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var busy atomic.Int64
		slow := func(ctx context.Context) {
			busy.Add(1)
			<-ctx.Done()
			advanceClock(time.Minute)
			busy.Add(-1)
		}
		d := startFrontOnPipes(t, fakeHandler{
			rtsp: func(ctx context.Context, _ *proxy.RTSPConn) { slow(ctx) },
			http: func(_ http.ResponseWriter, r *http.Request) { slow(r.Context()) },
		})
		d.sendRTSP(t, describe)
		h := d.sendHTTP(t, get)
		go h.Read(make([]byte, 1)) //nolint:errcheck // writes to a pipe block until it is read
		synctest.Wait()
		d.SetDrainTimeout(time.Second)
		d.stop()
		<-d.done
		if n := busy.Load(); n != 0 {
			t.Errorf("%d handlers are at work after Run", n)
		}
	})
}

// A slowGate blocks in Accept, so that the listener can close meanwhile.
type slowGate struct {
	*proxytest.FakeAdmitter
	asked, open chan struct{}
}

func (g slowGate) Accept(a netip.Addr) (func(), error) {
	g.asked <- struct{}{}
	<-g.open
	return g.FakeAdmitter.Accept(a)
}

// The drain waits for a connection that is accepted just as the listener closes.
func TestDrainDuringAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gone atomic.Bool
		gate := slowGate{&proxytest.FakeAdmitter{}, make(chan struct{}), make(chan struct{})}
		d := startFrontOnPipes(t, fakeHandler{rtsp: func(ctx context.Context, _ *proxy.RTSPConn) {
			<-ctx.Done()
			gone.Store(true)
		}}, func(c *Config) { c.Gate = gate })
		c := d.client(t, d.dialRTSP)
		<-gate.asked
		d.stop()
		advanceClock(time.Second)
		close(gate.open)
		c.send(describe)
		<-d.done
		if n := gate.Count(); n.Accepts != 1 || n.Leaves != 1 || !gone.Load() {
			t.Errorf("gate %+v, handler ended %v, when Run returned", n, gone.Load())
		}
	})
}

// On real sockets, a draining front refuses new connections, still reports its status, and releases every slot.
func TestDrainSockets(t *testing.T) {
	t.Parallel()
	s := &blockingViewers{}
	d := startFront(t, s.handler(), func(c *Config) {
		c.RTSP, c.HTTP, c.DrainTimeout = proxytest.Host()+":0", proxytest.Host()+":0", time.Second
	})
	s.started.Add(6)
	for range 3 {
		d.sendRTSP(t, describe)
		d.sendHTTP(t, get)
	}
	s.started.Wait()
	s.start = time.Now()
	d.stop()
	for _, dial := range []func() (net.Conn, error){d.dialRTSP, d.dialHTTP} {
		proxytest.WaitFor(t, "new viewers are refused", func() bool {
			c, err := dial()
			if err == nil {
				c.Close() // the listener is not closed yet
			}
			return err != nil
		})
	}
	for run := true; run; {
		if _, err := json.Marshal(d.Status()); err != nil {
			t.Fatal(err)
		}
		run = sleepUnless(time.Millisecond, d.done)
	}
	if first, last := s.canceledAt[0], s.canceledAt[5]; first < 900*time.Millisecond || last < 980*time.Millisecond {
		t.Errorf("canceled after %v, want spread over the last tenth of a second", s.canceledAt)
	}
	if g := d.gate.Count(); g.Leaves != g.Accepts || g.Accepts < 6 {
		t.Errorf("gate: %+v, want all slots released", g)
	}
}
