// Package addresses maps IP addresses to clients for admission control, and builds sets of prefixes.
package addresses

import (
	"net/netip"

	"github.com/gaissmai/bart"
)

// Client returns the address that identifies a client for limits and bans: the IPv4 address, or the first address of
// the IPv6 /64, since one host usually controls a whole /64. IPv4-mapped addresses count as IPv4, and zones are
// dropped.
func Client(a netip.Addr) netip.Addr {
	a = a.Unmap()
	if !a.Is6() {
		return a
	}
	p, _ := a.WithZone("").Prefix(64) // cannot fail for an IPv6 address
	return p.Addr()
}

// Unmapped converts an IPv4-mapped prefix to IPv4, such as ::ffff:10.0.0.0/104 to 10.0.0.0/8. It clears the host bits
// of any prefix.
func Unmapped(p netip.Prefix) netip.Prefix {
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p.Masked()
}

// Table returns a lookup table of the prefixes. Addresses must be unmapped before they are looked up in it.
func Table(prefixes []netip.Prefix) *bart.Lite {
	t := &bart.Lite{}
	for _, p := range prefixes {
		t.Insert(Unmapped(p))
	}
	return t
}
