package srtconn

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// A link is an in-memory network for testing/synctest.
type link struct {
	delay time.Duration // each way

	mu      sync.Mutex
	loss    float64
	rand    *rand.Rand
	filter  func(datagram []byte) (passes bool)          // may modify the datagram; may be nil
	shape   func(datagram []byte, from *linkSocket) fate // may be nil
	sockets map[netip.AddrPort]*linkSocket
}

func newLink(rtt time.Duration, loss float64) *link {
	return &link{
		delay: rtt / 2, loss: loss, rand: rand.New(rand.NewPCG(1, 2)), sockets: map[netip.AddrPort]*linkSocket{},
	}
}

func (l *link) set(loss float64, filter func([]byte) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loss, l.filter = loss, filter
}

func (l *link) setShape(shape func([]byte, *linkSocket) fate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shape = shape
}

// A fate is what happens to a datagram.
type fate struct {
	isLost bool
	queued time.Duration // later datagrams wait behind it
	detour time.Duration // later datagrams overtake it
}

type datagram struct {
	b    []byte
	from netip.AddrPort
	due  time.Time
}

type linkSocket struct {
	link        *link
	addr        netip.AddrPort
	inbox       chan datagram
	interrupted context.Context
	interrupt   context.CancelFunc
}

func (l *link) socket() *linkSocket {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &linkSocket{link: l, addr: proxytest.Addr(len(l.sockets) + 1), inbox: make(chan datagram, 2048)}
	s.interrupted, s.interrupt = context.WithCancel(context.Background())
	l.sockets[s.addr] = s
	return s
}

func (s *linkSocket) Read(b []byte) (int, Route, error) {
	select {
	case d := <-s.inbox:
		time.Sleep(time.Until(d.due))
		return copy(b, d.b), Route{Remote: d.from}, nil
	case <-s.interrupted.Done():
		return 0, Route{}, net.ErrClosed
	}
}

func (s *linkSocket) Write(to Route, datagrams ...[]byte) {
	l := s.link
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range datagrams {
		if b = bytes.Clone(b); l.filter != nil && !l.filter(b) || l.rand.Float64() < l.loss ||
			l.sockets[to.Remote] == nil {
			continue
		}
		var f fate
		if l.shape != nil {
			f = l.shape(b, s)
		}
		d, peer := datagram{b, s.addr, time.Now().Add(l.delay + f.queued + f.detour)}, l.sockets[to.Remote]
		switch {
		case f.isLost:
		case f.detour > 0:
			time.AfterFunc(f.detour, func() { peer.put(d) })
		default:
			peer.put(d)
		}
	}
}

func (s *linkSocket) put(d datagram) {
	select {
	case s.inbox <- d:
	default:
	}
}

func (*linkSocket) Divert(Route) (Socket, error) { return nil, errors.ErrUnsupported }
func (s *linkSocket) Interrupt()                 { s.interrupt() }
func (s *linkSocket) Close()                     { s.interrupt() }

// edit calls f with the lock of c.
func edit(c *Conn, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func isData(b []byte) bool { return b[0]&0x80 == 0 }

// A server is a listener that accepts every caller with the right passphrase.
type server struct {
	*Listener
	conns chan *Conn
}

func serve(t testing.TB, s Socket, handedOver <-chan struct{}, cfg Config, passphrases ...string) server {
	conns := make(chan *Conn, 16)
	l := NewListener(s, zap.NewNop(), func(r *Request) {
		if r.Verify(passphrases...) == nil {
			if c := r.Accept(cfg); c != nil {
				conns <- c
				<-c.Done()
			}
		}
	})
	proxytest.Go(t, func(ctx context.Context) { l.Run(ctx, handedOver) })
	return server{l, conns}
}

func dial(t *testing.T, s Socket, to Call, cfg Config) (*Conn, error) {
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	c, err := Dial(ctx, s, to, cfg)
	if err == nil {
		t.Cleanup(c.Close)
	}
	return c, err
}

// A setup describes both ends of a connection.
type setup struct {
	Config
	callerSends bool
	passphrase  string
	keySize     int
}

func (l *link) connect(t *testing.T, s setup) (from, to *Conn) {
	t.Helper()
	var passphrases []string
	if s.passphrase != "" {
		passphrases = append(passphrases, "an older passphrase", s.passphrase)
	}
	socket, cfg := l.socket(), s.Config
	cfg.IsSender, s.IsSender = !s.callerSends, s.callerSends
	server := serve(t, socket, nil, cfg, passphrases...)
	c, err := dial(t, l.socket(), Call{Addr: socket.addr, Passphrase: s.passphrase, KeySize: s.keySize}, s.Config)
	proxytest.Must(t, err)
	if s.callerSends {
		return c, <-server.conns
	}
	return <-server.conns, c
}

const (
	frameSize     = 20_000 // 4 Mbit/s
	frameInterval = 40 * time.Millisecond
)

var noise = sync.OnceValue(func() []byte {
	b := make([]byte, 4<<20)
	rand.NewChaCha8([32]byte{}).Read(b) //nolint:errcheck // never fails
	return b
})

func frame(i int) []byte { return noise()[i*997:][:frameSize] }

// transfer sends frames at an interval, and returns the delay of each. It fails the test if one is lost or damaged.
func transfer(t *testing.T, from, to *Conn, frames int, interval time.Duration) (delays []time.Duration) {
	t.Helper()
	began := time.Now()
	proxytest.Go(t, func(ctx context.Context) {
		for i := 0; i < frames && from.Send(ctx, frame(i)) == nil; i++ {
			time.Sleep(interval)
		}
	})
	for i := range frames {
		if got := receive(t, to, frameSize); !bytes.Equal(got, frame(i)) {
			t.Fatalf("frame %d is damaged: %+v", i, to.Stats())
		}
		delays = append(delays, time.Since(began)-time.Duration(i)*interval)
	}
	return delays
}

func receive(t *testing.T, c *Conn, size int) []byte {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), proxytest.Timeout)
	defer cancel()
	b := make([]byte, size)
	for got := 0; got < size; {
		n, err := c.Receive(ctx, b[got:])
		if got += n; err != nil {
			t.Fatalf("after %d of %d bytes: %v: %+v", got, size, err, c.Stats())
		}
	}
	return b
}
