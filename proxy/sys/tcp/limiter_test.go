package tcp

import (
	"net"
	"slices"
	"testing"
)

// A namedConn comes from the address 192.0.2.X, where X is the first byte of its name.
type namedConn struct {
	net.Conn
	name   string
	closed *[]string
}

func (c namedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, c.name[0])} }
func (c namedConn) Close() error         { *c.closed = append(*c.closed, c.name); return nil }

func TestLimiterEvictsFromBusiestAddress(t *testing.T) {
	var closed []string
	l := Limiter{Max: 3}
	add := func(names ...string) {
		for _, name := range names {
			l.Add(namedConn{name: name, closed: &closed})
		}
	}
	add("a1", "b1", "b2", "b3", "c1", "d1")
	l.Remove(namedConn{name: "b1", closed: &closed}) // already evicted
	l.Remove(namedConn{name: "c1", closed: &closed})
	add("e1")
	if want := []string{"b1", "b2", "a1"}; !slices.Equal(closed, want) || len(l.counts) != 3 {
		t.Errorf("closed %v, want %v; counts are %v", closed, want, l.counts)
	}
}
