package catalog

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weir/proxy/config/pathrule"
	"weir/proxy/sys/udp"
)

// Groups lists the multicast groups that viewers may request by address (see udp.ParseUDPXYPath).
type Groups struct {
	networks []netip.Prefix
	iface    string // interface on which to join; empty means the default route
}

// ParseGroups parses -udpxy.
func ParseGroups(flag string) (g Groups, err error) {
	networks, optionText, _ := strings.Cut(flag, "#")
	for text := range strings.SplitSeq(networks, ",") {
		text = strings.TrimSpace(text)
		if text == "" {
			continue
		}
		network, err := netip.ParsePrefix(text)
		if addr, single := netip.ParseAddr(text); single == nil {
			network, err = addr.Prefix(addr.BitLen())
		}
		least := 4 // 224.0.0.0/4
		if network.Addr().Is6() {
			least = 8 // ff00::/8
		}
		if err != nil || !network.Addr().IsMulticast() || network.Addr().Is4In6() || network.Bits() < least {
			return g, fmt.Errorf("-udpxy %s: must be a multicast network, such as 239.1.0.0/16", text)
		}
		g.networks = append(g.networks, network)
	}
	options := pathrule.Options{{Name: "interface", Value: pathrule.String(&g.iface), IsLiteral: true}}
	if options.Apply(optionText) != nil || optionText != "" && g.iface == "" {
		return g, fmt.Errorf("-udpxy: #%s: the only option is #interface=NAME, once and at the end", optionText)
	}
	return g, nil
}

// IsEmpty reports whether no group is allowed.
func (a *Groups) IsEmpty() bool { return len(a.networks) == 0 }

// lookup returns the group that path names, if it is allowed. path must be in the canonical form returned by
// udp.ParseUDPXYPath.
func (a *Groups) lookup(path string) (udp.ListenConfig, bool) {
	if a.IsEmpty() {
		return udp.ListenConfig{}, false
	}
	one, in, ok := udp.ParseUDPXYPath(path)
	if !ok || one != path {
		return udp.ListenConfig{}, false
	}
	in.Interface = a.iface
	return in, slices.ContainsFunc(a.networks, func(p netip.Prefix) bool { return p.Contains(in.At.Addr()) })
}
