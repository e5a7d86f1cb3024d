// Package multicast is the way to many receivers at once: which group a stream has, the sockets that send to it, and
// what receivers report there. It knows no sessions and no feeds.
//
// A group is an address of IPv4 with a pair of ports for each track. Nothing is sent before Open.
package multicast

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/net/ipv4"

	"weir/proxy/udp"
)

// A Way is how packets leave towards groups.
type SocketConfig struct {
	// TTL is how many routers a packet may pass, and one more: 1 stays in the segment.
	TTL int
	// Broadcast lets packets go to everybody in a segment.
	Broadcast bool
	// Interface is the name of the network that they leave by; "" has the kernel's routes say.
	Interface string
}

// Validate reports what makes no sense. It looks at no interface: one may come later.
func (w SocketConfig) Validate() error {
	if w.TTL < 1 || w.TTL > 255 {
		return fmt.Errorf("TTL %d: must be 1 to 255", w.TTL)
	}
	return nil
}

// device returns the interface, nil for the kernel's choice.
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

// A Sender is a socket that sends by a Way. Whatever it sends has the same source, by which receivers know it.
type Sender struct {
	*udp.Pair // both are the one socket
	Source    netip.Addr
	out       *ipv4.PacketConn
}

// Open makes a socket for a group, or another address. Receivers on this machine hear it only after Loop.
func (w SocketConfig) Open(group netip.Addr) (*Sender, error) {
	dev, err := w.device()
	if err != nil {
		return nil, err
	}
	if !w.Broadcast && isLocalBroadcast(group) {
		return nil, fmt.Errorf("%s is every machine of a segment: add #broadcast if that is meant", group)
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
	c.SetWriteBuffer(udp.BufferSize) //nolint:errcheck // less than that works too
	if dev != nil {
		err = s.out.SetMulticastInterface(dev)
	}
	if err == nil {
		err = s.out.SetMulticastTTL(w.TTL)
	}
	if err == nil {
		err = s.out.SetTTL(w.TTL)
	}
	if err == nil {
		err = s.out.SetMulticastLoopback(false)
	}
	if err == nil && !w.Broadcast {
		err = disableBroadcast(c)
	}
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("socket for group %s: %w", group, err)
	}
	return s, nil
}

// everybody reports whether an address is that of all machines of a segment that this one is in.
func isLocalBroadcast(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // without them the kernel still refuses
	return slices.ContainsFunc(all, func(own net.Addr) bool {
		p, err := netip.ParsePrefix(own.String())
		if err != nil || !p.Addr().Is4() || !a.Is4() || p.Bits() > 30 {
			return false
		}
		four := a.As4()
		return p.Contains(a) && ^binary.BigEndian.Uint32(four[:])<<p.Bits() == 0
	})
}

// source is the address that packets to a group come from.
func (w SocketConfig) source(dev *net.Interface, group netip.Addr) (netip.Addr, error) {
	if dev == nil {
		c, err := net.DialUDP("udp4", nil, &net.UDPAddr{IP: group.AsSlice(), Port: sapPort}) // sends nothing
		if err != nil {
			return netip.Addr{}, fmt.Errorf("no route leads to %s: add one, or name an interface: %w", group, err)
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
	return netip.Addr{}, fmt.Errorf("interface %s has no address of IPv4", dev.Name)
}

// Loop has receivers on this machine hear the group as well. Each packet costs more then.
func (s *Sender) Loop() { s.out.SetMulticastLoopback(true) } //nolint:errcheck // they hear nothing
