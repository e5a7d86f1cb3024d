package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// advertise returns the gossip address at which other nodes reach this one. A port of 0 in the result means the port
// that the gossip listener is bound to.
func (o *Options) advertise(listen netip.AddrPort) (netip.AddrPort, error) {
	if o.Advertise != "" {
		return parseAdvertise(o.Advertise)
	}
	if !listen.Addr().IsUnspecified() {
		return netip.AddrPortFrom(listen.Addr(), 0), nil
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return netip.AddrPort{},
			fmt.Errorf("-cluster.advertise: required, because the host's addresses cannot be listed: %w", err)
	}
	addr, err := soleAddr(all, listen.Addr())
	return netip.AddrPortFrom(addr, 0), err
}

func parseAdvertise(s string) (netip.AddrPort, error) {
	ap, err := netip.ParseAddrPort(s)
	if err != nil {
		var addr netip.Addr
		addr, err = netip.ParseAddr(strings.Trim(s, "[]"))
		ap = netip.AddrPortFrom(addr, 0)
	}
	if err != nil || !isReachable(ap.Addr()) {
		return netip.AddrPort{},
			fmt.Errorf("-cluster.advertise %s: must be the IP address of one host, with or without a port", s)
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port()), nil
}

// isReachable reports whether a can be advertised to other nodes.
func isReachable(a netip.Addr) bool {
	return a.IsValid() && !a.IsUnspecified() && !a.IsMulticast() && a.Zone() == ""
}

// soleAddr returns the host's only global unicast address, preferring IPv4. It fails if there are several, because the
// wrong one would give a node that can send gossip but not receive it.
func soleAddr(all []net.Addr, listen netip.Addr) (netip.Addr, error) {
	var v4, v6 []netip.Addr
	for _, a := range all {
		ipnet, ok := a.(*net.IPNet)
		if !ok {
			continue
		}
		switch addr, _ := netip.AddrFromSlice(ipnet.IP); {
		case !addr.IsGlobalUnicast():
		case addr.Unmap().Is4():
			v4 = append(v4, addr.Unmap())
		case !listen.Is4():
			v6 = append(v6, addr)
		}
	}
	usable := v4
	if len(v4) == 0 {
		usable = v6
	}
	if len(usable) != 1 {
		return netip.Addr{},
			fmt.Errorf("-cluster.advertise: required, because the host has %d reachable addresses %v",
				len(usable), usable)
	}
	return usable[0], nil
}
