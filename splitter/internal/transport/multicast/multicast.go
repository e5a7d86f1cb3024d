// Package multicast sends streams over IPv4 multicast and plain UDP. It assigns groups to streams, opens the sockets,
// paces MPEG-TS, parses push targets and builds their SAP announcements. It knows nothing of sessions or feeds.
//
// A group has one address, and a pair of ports for each track.
package multicast

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/net/ipv4"

	"weir/proxy/sys/udp"
)

// A SocketConfig holds the options of a multicast or push socket.
type SocketConfig struct {
	// TTL is the IP time to live. With 1, packets stay on the local network.
	TTL int
	// Broadcast allows sending to a broadcast address.
	Broadcast bool
	// Interface names the outgoing network interface. If it is empty, the routing table decides.
	Interface string
}

// Validate checks the TTL. It does not check the interface, which may appear later.
func (w SocketConfig) Validate() error {
	if w.TTL < 1 || w.TTL > 255 {
		return fmt.Errorf("TTL %d: must be 1 to 255", w.TTL)
	}
	return nil
}

// device returns the configured interface, or nil if the kernel chooses.
func (w SocketConfig) device() (*net.Interface, error) {
	if w.Interface == "" {
		return nil, nil
	}
	dev, err := net.InterfaceByName(w.Interface)
	if err != nil {
		return nil, fmt.Errorf("interface %s: %w", w.Interface, err)
	}
	return dev, nil
}

// A Sender is a socket for sending to a group. RTP and RTCP leave from the same source address, by which receivers
// identify the sender.
type Sender struct {
	*udp.Pair // RTP and RTCP are the same socket
	Source    netip.Addr
	out       *ipv4.PacketConn
}

// Open opens a socket for sending to a group or another address. Receivers on this machine get multicast only after
// Loop.
func (w SocketConfig) Open(group netip.Addr) (*Sender, error) {
	dev, err := w.device()
	if err != nil {
		return nil, err
	}
	if !w.Broadcast && isLocalBroadcast(group) {
		return nil, fmt.Errorf("%s is a broadcast address: add #broadcast if that is intended", group)
	}
	source, err := w.source(dev, group)
	if err != nil {
		return nil, err
	}
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: source.AsSlice()})
	if err != nil {
		return nil, err
	}
	s := &Sender{Pair: &udp.Pair{RTP: c, RTCP: c}, Source: source, out: ipv4.NewPacketConn(c)}
	c.SetWriteBuffer(udp.BufferSize) //nolint:errcheck // a smaller buffer still works
	if dev != nil {
		err = s.out.SetMulticastInterface(dev)
	}
	err = cmp.Or(err, s.out.SetMulticastTTL(w.TTL), s.out.SetTTL(w.TTL), s.out.SetMulticastLoopback(false))
	if err == nil && !w.Broadcast {
		err = disableBroadcast(c)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("socket for group %s: %w", group, err)
	}
	return s, nil
}

// isLocalBroadcast reports whether a is the broadcast address of one of this machine's subnets.
func isLocalBroadcast(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // on error, the kernel still refuses broadcasts
	return slices.ContainsFunc(all, func(own net.Addr) bool {
		p, err := netip.ParsePrefix(own.String())
		if err != nil || !p.Addr().Is4() || !a.Is4() || p.Bits() > 30 {
			return false
		}
		four := a.As4()
		return p.Contains(a) && ^binary.BigEndian.Uint32(four[:])<<p.Bits() == 0
	})
}

// source returns the local address from which packets to group are sent.
func (w SocketConfig) source(dev *net.Interface, group netip.Addr) (netip.Addr, error) {
	if dev == nil {
		c, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: group.AsSlice(), Port: sapPort}) // sends nothing
		if err != nil {
			return netip.Addr{}, fmt.Errorf("no route to %s: add one, or specify an interface: %w", group, err)
		}
		defer c.Close()
		return c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), nil
	}
	addrs, err := dev.Addrs()
	if err != nil {
		return netip.Addr{}, fmt.Errorf("interface %s: %w", dev.Name, err)
	}
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() {
			return p.Addr(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("interface %s has no IPv4 address", dev.Name)
}

// Loop enables multicast loopback, so that receivers on this machine get the group too. It makes each packet more
// expensive.
func (s *Sender) Loop() { s.out.SetMulticastLoopback(true) } //nolint:errcheck // only local receivers are affected
