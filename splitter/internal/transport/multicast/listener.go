package multicast

import (
	"errors"
	"net"
	"net/netip"
)

// A GroupReceiver receives the datagrams sent to a multicast group, such as RTCP receiver reports.
type GroupReceiver struct{ c *net.UDPConn }

// Listen joins a group on a port. Call it before there are receivers, so that their first reports are not missed.
func (w SocketConfig) Listen(group netip.Addr, port int) (*GroupReceiver, error) {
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
	return &GroupReceiver{c}, nil
}

// Run calls handle for each datagram until the GroupReceiver is closed. pkt is valid only during the call.
func (e *GroupReceiver) Run(handle func(from netip.AddrPort, pkt []byte)) {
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

// Close leaves the group. It does nothing on a nil GroupReceiver.
func (e *GroupReceiver) Close() {
	if e != nil {
		e.c.Close()
	}
}
