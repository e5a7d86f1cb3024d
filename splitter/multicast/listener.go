package multicast

import (
	"errors"
	"net"
	"net/netip"
)

// An Ear hears what receivers send to a group, such as how well they hear it.
type Listener struct{ c *net.UDPConn }

// Listen joins a group at a port. Listen before there are receivers: what they say first matters, too.
func (w SocketConfig) Listen(group netip.Addr, port int) (*Listener, error) {
	dev, err := w.device()
	if err != nil {
		return nil, err
	}
	c, err := net.ListenMulticastUDP("udp4", dev, &net.UDPAddr{IP: group.AsSlice(), Port: port})
	if err != nil {
		return nil, err
	}
	if err := restrictToJoined(c); err != nil {
		c.Close()
		return nil, err
	}
	return &Listener{c}, nil
}

// Run calls heard for each datagram until the Ear is closed. pkt is used until it returns.
func (e *Listener) Run(handle func(from netip.AddrPort, pkt []byte)) {
	b := make([]byte, 1500)
	for {
		n, from, err := e.c.ReadFromUDPAddrPort(b)
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err == nil:
			handle(netip.AddrPortFrom(from.Addr().Unmap(), from.Port()), b[:n])
		}
	}
}

// Close leaves the group. A nil Ear has joined none.
func (e *Listener) Close() {
	if e != nil {
		e.c.Close()
	}
}
