package multicast

import (
	"errors"
	"net"
	"net/netip"
)

// A Listener receives the datagrams sent to a multicast group, such as RTCP receiver reports.
type Listener struct{ c *net.UDPConn }

// Listen joins a group on a port. Call it before there are receivers, so that their first reports are not missed.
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

// Run calls handle for each datagram until the Listener is closed. pkt is valid only during the call.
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

// Close leaves the group. It does nothing on a nil Listener.
func (e *Listener) Close() {
	if e != nil {
		e.c.Close()
	}
}
