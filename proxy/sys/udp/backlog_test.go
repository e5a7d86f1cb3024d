package udp

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// fakeNetwork records the datagrams that its sockets send. A socket that has sent to a stalled host stays full until
// resume is called.
type fakeNetwork struct {
	stalled []net.IP
	resumed chan struct{}

	mu       sync.Mutex
	received map[string][]uint32 // the number at the start of each datagram, by host
}

type fakeSocket struct {
	net    *fakeNetwork
	isFull bool
}

func (s *fakeSocket) send(msgs []message) (int, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	select {
	case <-s.net.resumed:
	default:
		if s.isFull {
			return 0, syscall.EAGAIN
		}
		s.isFull = slices.ContainsFunc(s.net.stalled, msgs[0].to.IP.Equal)
	}
	host := msgs[0].to.IP.String()
	for _, pkt := range msgs[0].bufs {
		s.net.received[host] = append(s.net.received[host], binary.BigEndian.Uint32(pkt))
	}
	return 1, nil
}

func (s *fakeSocket) wait() {
	if s.isFull {
		<-s.net.resumed
	}
}

// newFakeBatch returns a Batch with two spare sockets on a network where the given hosts are stalled.
func newFakeBatch(limit int, stalled ...net.IP) (*Batch, *fakeNetwork) {
	n := &fakeNetwork{stalled: stalled, resumed: make(chan struct{}), received: map[string][]uint32{}}
	b := &sendBacklog{limit: limit, pool: make(chan *backlogSocket, 2)}
	for range cap(b.pool) {
		b.pool <- &backlogSocket{socketWriter: socketWriter{out: &fakeSocket{net: n}}}
	}
	return &Batch{socketWriter: socketWriter{out: &fakeSocket{net: n}}, backlog: b}, n
}

// resume ends the stall and waits until the backlog is empty.
func (n *fakeNetwork) resume() {
	close(n.resumed)
	synctest.Wait()
}

// sendNumbered sends count datagrams of 1000 bytes to each address, reusing one buffer, and returns the losses.
func sendNumbered(l *Batch, count int, to ...*net.UDPAddr) (lost int) {
	pkt := make([]byte, 1000)
	for i := range uint32(count) {
		binary.BigEndian.PutUint32(pkt, i)
		for _, a := range to {
			l.Add(pkt, a)
		}
		lost += l.Send()
	}
	return lost
}

func checkNumbered(t *testing.T, got []uint32, count int) {
	t.Helper()
	if len(got) != count || !slices.IsSorted(got) || int(got[count-1]) != count-1 {
		t.Errorf("received %d datagrams (sorted: %v), want 0 to %d", len(got), slices.IsSorted(got), count-1)
	}
}

var slowHost, fastHost = &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1)}, &net.UDPAddr{IP: net.IPv4(192, 0, 2, 2)}

func TestStalledHostDoesNotDelayOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, n := newFakeBatch(smallBacklog, slowHost.IP)
		lost := sendNumbered(l, 500, slowHost, fastHost)
		synctest.Wait()
		checkNumbered(t, n.received["192.0.2.2"], 500)
		n.resume()
		checkNumbered(t, n.received["192.0.2.1"], 500)
		if lost += l.Send(); lost != 0 || l.backlog.bytes != 0 || l.backlog.hosts.Load() != 0 {
			t.Errorf("%d datagrams lost, %d bytes left in the backlog", lost, l.backlog.bytes)
		}
	})
}

func TestBacklogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 100_000
		l, n := newFakeBatch(limit, slowHost.IP)
		lost := sendNumbered(l, 500, slowHost)
		synctest.Wait()
		if got := l.backlog.bytes; got > limit/2 || got < limit/3 {
			t.Errorf("one host holds %d bytes, want nearly half of %d", got, limit)
		}
		if lost := sendNumbered(l, 10, fastHost); lost != 0 {
			t.Errorf("another host lost %d datagrams", lost)
		}
		n.resume()
		if got := len(n.received["192.0.2.1"]); got+lost != 500 {
			t.Errorf("%d datagrams received and %d counted as lost, want 500 in all", got, lost)
		}
	})
}

func TestBacklogDropsStaleDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, n := newFakeBatch(smallBacklog, slowHost.IP)
		sendNumbered(l, 100, slowHost)
		time.Sleep(maxDelay + time.Millisecond)
		n.resume()
		if lost := l.Send(); lost != 98 { // the main socket and one spare each took a datagram
			t.Errorf("%d datagrams lost, want 98", lost)
		}
	})
}
