package multicast

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/netip"
)

// Port allocation for groups. A player may receive every group that its machine has joined on the same port, so streams
// are spread over many ports.
const (
	firstPort  = 16384
	portBlocks = 256
	blockPorts = 64 // RTP and RTCP for 32 tracks
)

// A GroupRange is the range of multicast addresses from which streams get their groups.
type GroupRange struct{ prefix netip.Prefix }

// ParseGroups parses a multicast prefix such as 239.20.0.0/16, or a single address.
func ParseGroups(s string) (GroupRange, error) {
	p, err := netip.ParsePrefix(s)
	if a, aerr := netip.ParseAddr(s); aerr == nil {
		p, err = netip.PrefixFrom(a, a.BitLen()), nil
	}
	switch {
	case err != nil:
		return GroupRange{}, fmt.Errorf("%q is not an address range such as 239.20.0.0/16", s)
	case !p.Addr().Is4() || !p.Addr().IsMulticast() || p.Bits() < 4:
		return GroupRange{}, fmt.Errorf("%s: must be within 224.0.0.0/4; use 239.0.0.0/8 on a private network", s)
	}
	g := GroupRange{p.Masked()}
	if _, ok := g.Choose("", func(netip.Addr) bool { return false }); !ok {
		return GroupRange{}, fmt.Errorf("%s: switches flood these groups to all ports, like 224.0.0.0/24", s)
	}
	return g, nil
}

// Has reports whether a is a usable group in the range.
func (g GroupRange) Has(a netip.Addr) bool { return g.prefix.Contains(a) && !isFlooded(a) }

// size returns the number of addresses in the range.
func (g GroupRange) size() uint32 { return 1 << min(31, 32-g.prefix.Bits()) }

func (g GroupRange) at(i uint32) netip.Addr {
	b := g.prefix.Addr().As4()
	binary.BigEndian.PutUint32(b[:], binary.BigEndian.Uint32(b[:])+i)
	return netip.AddrFrom4(b)
}

// Choose returns the group for a name. The result depends only on the name, unless that group is taken. It returns
// false if no group is free.
func (g GroupRange) Choose(name string, taken func(netip.Addr) bool) (netip.Addr, bool) {
	h := fnv.New32a()
	h.Write([]byte(name)) //nolint:errcheck // never fails
	n := g.size()
	first := h.Sum32() % n
	for i := range min(n, maxTries) {
		if a := g.at((first + i) % n); !isFlooded(a) && !taken(a) {
			return a, true
		}
	}
	return netip.Addr{}, false
}

// maxTries bounds the search for a free group in a large range. It must exceed 256, the longest run of addresses that
// isFlooded rejects.
const maxTries = 1 << 16

// isFlooded reports whether a group shares its MAC address with one in 224.0.0.0/24, which switches flood to all ports.
// The MAC address has only the low 23 bits of the group (RFC 1112 §6.4, RFC 4541 §2.1.2).
func isFlooded(a netip.Addr) bool {
	b := a.As4()
	return b[1]&0x7f == 0 && b[2] == 0
}

// Port returns the even RTP port of a group's first track. Each further track uses the next two ports.
func Port(group netip.Addr) int {
	b := group.As4()
	return firstPort + (int(b[2])*31+int(b[3]))%portBlocks*blockPorts
}

// SourceSpecific reports whether group is in the source-specific multicast range (RFC 4607).
func SourceSpecific(group netip.Addr) bool { return group.Is4() && group.As4()[0] == 232 }
