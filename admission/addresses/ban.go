package addresses

import (
	"fmt"
	"net/netip"
)

// ParseBan parses the prefix or IP address of a ban. An IPv6 address stands for its /64.
func ParseBan(s string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		c := Client(a)
		return netip.PrefixFrom(c, min(c.BitLen(), 64)), nil
	}
	p, err := netip.ParsePrefix(s)
	if p = Unmapped(p); err != nil || p.Bits() <= 0 {
		return p, fmt.Errorf("%.60q is not an IP address or prefix", s)
	}
	return p, nil
}
