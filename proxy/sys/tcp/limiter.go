package tcp

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"sync"
)

// A Limiter bounds a set of connections that anyone can open. Refusing or queuing new ones at the bound would let idle
// connections lock everyone else out. Instead, it closes the oldest connection of the address that has the most.
//
// It is safe for concurrent use. Its methods take time in proportion to Max.
type Limiter struct {
	Max int

	mu     sync.Mutex
	conns  []limitedConn // the oldest first
	counts map[netip.Addr]int
}

type limitedConn struct {
	net.Conn
	from netip.Addr
}

// Add counts c until Remove is called, and closes a connection if there are then more than Max.
func (l *Limiter) Add(c net.Conn) {
	if evicted := l.add(c); evicted != nil {
		evicted.Close() //nolint:errcheck // its user gets an error
	}
}

func (l *Limiter) add(c net.Conn) (evicted net.Conn) {
	remote, _ := c.RemoteAddr().(*net.TCPAddr) // nil has the zero address
	from := remote.AddrPort().Addr()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[netip.Addr]int{}
	}
	l.conns = append(l.conns, limitedConn{c, from})
	l.counts[from]++
	if len(l.conns) <= l.Max {
		return nil
	}
	byCount := func(a, b limitedConn) int { return cmp.Compare(l.counts[a.from], l.counts[b.from]) }
	evicted = slices.MaxFunc(l.conns, byCount).Conn // the first of equals
	l.remove(evicted)
	return evicted
}

// Remove stops counting c, if it is still counted.
func (l *Limiter) Remove(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(c)
}

func (l *Limiter) remove(c net.Conn) {
	i := slices.IndexFunc(l.conns, func(x limitedConn) bool { return x.Conn == c })
	if i < 0 {
		return
	}
	from := l.conns[i].from
	l.conns = slices.Delete(l.conns, i, i+1)
	l.counts[from]--
	if l.counts[from] == 0 {
		delete(l.counts, from)
	}
}
