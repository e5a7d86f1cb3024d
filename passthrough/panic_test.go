package passthrough

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
)

// A panicUpstream panics once, in the next call of the armed operation on itself or on one of its links.
type panicUpstream struct {
	proxy.Upstream
	proxy.Origins
	armed atomic.Value // "dial", "read", "write", "fail" or "gone"
}

func (u *panicUpstream) wrap(up proxy.Upstream) proxy.Upstream {
	u.Upstream, u.Origins = up, up.(proxy.Origins)
	return u
}

func (u *panicUpstream) trip(op string) {
	if u.armed.CompareAndSwap(op, "") {
		panic("injected into " + op)
	}
}

func (u *panicUpstream) Gone(origin string) bool {
	if origin == "one" {
		u.trip("gone")
	}
	return false
}

func (u *panicUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	u.trip("dial")
	link, err := u.Upstream.DialRTSP(ctx, w)
	if err == nil {
		link.Conn, link.Fail = panicConn{link.Conn, u}, func(error) { u.trip("fail") }
	}
	return link, err
}

type panicConn struct {
	net.Conn
	u *panicUpstream
}

func (c panicConn) Read(b []byte) (int, error)  { c.u.trip("read"); return c.Conn.Read(b) }
func (c panicConn) Write(b []byte) (int, error) { c.u.trip("write"); return c.Conn.Write(b) }

// A panic on any goroutine of a session closes that viewer's connection and frees its resources. A second viewer keeps
// its session.
func TestPanicEndsOneSession(t *testing.T) {
	for _, tc := range []struct {
		name, op, stack string
		trigger         func(*memUpstream, *memViewer)
	}{
		{"viewer reader", "write", "panicConn.Write", func(_ *memUpstream, s *memViewer) { s.Send("OPTIONS", "") }},
		{"origin reader", "read", "panicConn.Read", func(*memUpstream, *memViewer) {}},
		{"failover", "dial", "panicUpstream).DialRTSP", func(st *memUpstream, _ *memViewer) {
			st.origins[0].setState(dead)
		}},
		{"failover of a stalled origin", "dial", "panicUpstream).DialRTSP", func(st *memUpstream, _ *memViewer) {
			st.origins[0].setState(frozen)
		}},
		{"stall detector", "gone", "Relay).Run", func(st *memUpstream, _ *memViewer) {
			st.origins[0].setState(frozen)
		}},
		{"response timer", "fail", "panicUpstream", func(st *memUpstream, s *memViewer) {
			s.Request(200, "PAUSE", "")
			st.origins[0].setState(frozen)
			s.Send("OPTIONS", "")
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				panics, up := proxytest.WatchPanics(t, proxy.ScopeRelay), &panicUpstream{}
				st := newMemUpstream(packetInterval, "one", "two")
				st.log, st.wrap = panics.Log, up.wrap
				withMemViewer(t, st, func(s *memViewer) {
					st.first.Store(1)
					other := s.dial("/other").Watch()
					other.Request(200, "PAUSE", "")
					s.receiveFor(5 * time.Second)
					up.armed.Store(tc.op)
					tc.trigger(st, s)
					s.Conn.SetReadDeadline(time.Now().Add(time.Minute))
					// A failover on another goroutine may still respond to the viewer before the panic is recovered.
					if _, err := io.Copy(io.Discard, s.Conn); errors.Is(err, os.ErrDeadlineExceeded) {
						t.Fatal("the connection does not end")
					}
					panics.Expect(tc.stack)
					time.Sleep(time.Second)
					s.relay.Ping()
					if n := s.gate.Count().Closes; n != 1 {
						t.Errorf("%d slots released, want 1", n)
					}
					s.relay.migrations.mu.Lock()
					if n := len(s.relay.migrations.byOrigin); n != 0 {
						t.Errorf("%d failover queues are still in use", n)
					}
					s.relay.migrations.mu.Unlock()
					other.Request(200, "PLAY", "")
					other.Frame()
				})
			})
		})
	}
}

func TestPingWaitsForSessionTable(t *testing.T) {
	r := &Relay{}
	r.mu.Lock()
	done := make(chan struct{})
	go func() { r.Ping(); close(done) }()
	select {
	case <-done:
		t.Error("Ping returned while the lock was held")
	case <-time.After(20 * time.Millisecond):
	}
	r.mu.Unlock()
	<-done
}
