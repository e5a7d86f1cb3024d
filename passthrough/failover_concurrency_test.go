package passthrough

import (
	"bufio"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// readAll checks the packets on channel 0 until the connection closes.
func (f *continuityChecker) readAll(p *player) {
	for {
		m, err := p.In.Next()
		if err != nil {
			return
		}
		if m, ok := m.(*wire.Frame); ok && m.Channel == 0 {
			f.packet(m.Payload)
		}
	}
}

// When origins with many sessions die at once, all sessions survive, and the remaining origin sees a limited number of
// concurrent setups. The limit also covers TLS handshakes, which are the most expensive step.
func TestFailoverLimitsConcurrency(t *testing.T) {
	const each, gap = 2 * maxMigrations, 200 * time.Millisecond
	f := func(what string, die int, cfg *tls.Config) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(gap, []string{"one", "two", "three"}[3-die-1:]...)
			for _, a := range st.origins {
				a.tls = cfg
				a.edit = func(*wire.Request, *wire.Response) { time.Sleep(10 * time.Millisecond) }
			}
			last := st.origins[die]
			withMemEdge(t, st, func(h *memEdge) {
				var all []*continuityChecker
				var watch sync.WaitGroup
				for n := range each * (die + 1) {
					st.first.Store(int32(n % (die + 1)))
					p, f := h.dial(fmt.Sprintf("/cam%d", n)).Watch(), &continuityChecker{t: t, what: what}
					all = append(all, f)
					watch.Go(func() { f.readAll(p) })
				}
				time.Sleep(5 * time.Second)
				last.mu.Lock()
				last.load = setupLoad{}
				last.mu.Unlock()
				for _, a := range st.origins[:die] {
					a.setState(dead)
				}
				time.Sleep(migrationTimeout)
				for _, s := range h.relay.Status().(Status).Sessions {
					if s.Origin != last.name {
						t.Errorf("%s: a session is at %s", what, s.Origin)
					}
				}
				last.mu.Lock()
				if c := last.load; c.maxDescribing != maxMigrations || c.maxConnecting != die*maxMigrations {
					t.Errorf("%s: %d were connecting and %d describing at once, want %d and %d", what, c.maxConnecting,
						c.maxDescribing, die*maxMigrations, maxMigrations)
				}
				last.mu.Unlock()
				if n := h.gate.Count(); n.Admits != len(all) || n.Closes != 0 {
					t.Errorf("%s: %d slots were taken and %d released, want %d and none", what, n.Admits,
						n.Closes, len(all))
				}
				end, longest := time.Now(), time.Duration(0)
				for _, c := range h.conns {
					c.Close()
				}
				watch.Wait()
				for _, f := range all {
					if longest = max(longest, f.gap); f.lost > 0 || end.Sub(f.at) > gap {
						t.Errorf("%s: %d packets are missing, the last packet came %v before the end", what,
							f.lost, end.Sub(f.at))
					}
				}
				t.Logf("%s: at most %v without packets", what, longest)
			})
		})
	}
	f("one of two", 1, nil)
	f("two of three behind TLS", 2, &tls.Config{Certificates: []tls.Certificate{proxytest.Certificate(t)}})
}

func TestCrowdFailsOverToSlowOrigin(t *testing.T) {
	const viewers, gap = 300, 500 * time.Millisecond
	f := func(delay, limit time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			st := newMemUpstream(gap, "one", "two")
			st.origins[1].edit = func(*wire.Request, *wire.Response) { time.Sleep(delay) }
			withMemEdge(t, st, func(h *memEdge) {
				var all []*continuityChecker
				var watch sync.WaitGroup
				for range viewers {
					p, c := h.dial("/cam").Watch(), &continuityChecker{t: t}
					all = append(all, c)
					watch.Go(func() { c.readAll(p) })
				}
				time.Sleep(2 * gap)
				st.origins[0].setState(dead)
				time.Sleep(limit)
				end := time.Now()
				for _, c := range h.conns {
					c.Close()
				}
				watch.Wait()
				for n, c := range all {
					if end.Sub(c.at) > gap {
						t.Fatalf("with responses after %v, viewer %d does not play after %v", delay, n, limit)
					}
				}
			})
		})
	}
	f(100*time.Millisecond, 4*time.Second)
	f(1600*time.Millisecond, queueTimeout) // an overloaded origin
}

// A countingOrigin is an RTSP server that accepts every request, sends one packet after PLAY, and counts concurrent
// setups.
type countingOrigin struct {
	addr string
	work sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
	load  setupLoad
}

func newCountingOrigin(t testing.TB) *countingOrigin {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &countingOrigin{addr: l.Addr().String()}
	c.work.Go(func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			c.mu.Lock()
			c.conns = append(c.conns, nc)
			c.load.add(1, 0)
			c.mu.Unlock()
			c.work.Go(func() { c.serve(nc) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		c.die()
		c.work.Wait()
	})
	return c
}

func (c *countingOrigin) die() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, nc := range c.conns {
		nc.(*net.TCPConn).SetLinger(0) //nolint:errcheck // fails only if already closed
		nc.Close()
	}
}

func (c *countingOrigin) serve(nc net.Conn) {
	in := wire.NewReader(bufio.NewReader(nc))
	for {
		m, err := in.Next()
		if err != nil {
			return
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		res := wire.Response{Code: 200, Phrase: "OK"}
		res.Header.Add("CSeq", req.Header.Get("CSeq"))
		res.Header.Add("Session", "1")
		switch req.Method {
		case "DESCRIBE":
			c.enter(0, 1)
			res.Header.Add("Content-Type", "application/sdp")
			res.Body = []byte(liveSDP(1))
		case "SETUP":
			res.Header.Add("Transport", req.Header.Get("Transport"))
		case "PLAY":
			c.enter(-1, -1)
		}
		out := res.Append(nil)
		if req.Method == "PLAY" {
			out = append(out, interleavedFrame(0, rtpPacket(1, 2, 3, nalIDR))...)
		}
		nc.Write(out) //nolint:errcheck // the read reports the error
	}
}

func (c *countingOrigin) enter(coming, asking int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.load.add(coming, asking)
}

// sessionsAt returns the number of sessions on the named origin.
func (e *edge) sessionsAt(origin string) (n int) {
	for _, s := range e.relay.Status().(Status).Sessions {
		if s.Origin == origin {
			n++
		}
	}
	return n
}

// sessions is the number of viewers in TestFailoverMany. A thousand need about 8,000 file descriptors.
var sessions = flag.Int("sessions", maxMigrations+32, "how many sessions move at once")

// Many sessions fail over at once on real sockets, with a limited number of concurrent setups. The test logs how long
// that takes.
func TestFailoverMany(t *testing.T) {
	viewers := *sessions
	one, two := newCountingOrigin(t), newCountingOrigin(t)
	// nearly all sessions start on the first origin
	e := newEdge(t, testOptions, "rtsp://"+one.addr+"#weight=1000", "rtsp://"+two.addr)
	var all []*player
	for n := range viewers {
		all = append(all, e.dial(fmt.Sprintf("/cam%d", n)).Watch())
	}
	two.mu.Lock()
	two.load = setupLoad{}
	two.mu.Unlock()
	stays := map[string]bool{} // paths of the sessions that start on the second origin
	for _, s := range e.relay.Status().(Status).Sessions {
		stays[s.Path] = s.Origin == two.addr
	}
	first, began := e.sessionsAt(two.addr), time.Now()
	one.die()
	proxytest.WaitFor(t, "all have moved", func() bool {
		return e.sessionsAt(two.addr) == viewers
	})
	t.Logf("%d sessions moved in %v", viewers-first, time.Since(began))
	for n, p := range all {
		if p.Frame(); !stays[fmt.Sprintf("/cam%d", n)] {
			p.Frame()
		}
	}
	two.mu.Lock()
	if c := two.load; c.maxDescribing > maxMigrations || c.maxConnecting > maxMigrations {
		t.Errorf("%d moves and %d connections at once, want %d", c.maxDescribing, c.maxConnecting, maxMigrations)
	}
	two.mu.Unlock()
	if n := e.slotsInUse(); n != viewers {
		t.Errorf("%d slots, want %d", n, viewers)
	}
	for _, p := range all {
		p.Conn.Close()
	}
}
