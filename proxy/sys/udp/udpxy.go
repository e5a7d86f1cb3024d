package udp

import (
	"net/netip"
	"strings"
)

// ParseUDPXYPath parses a path by which udpxy clients request a multicast group: /udp/239.1.1.1:5004 or
// /rtp/239.1.1.1:5004. The group may be preceded by "@" or "source@", and one of "~+-^" may replace the colon. It
// returns one canonical path for all equivalent forms. It rejects unicast addresses and ports below 1024.
func ParseUDPXYPath(path string) (canonical string, lc ListenConfig, ok bool) {
	addr, ok := strings.CutPrefix(path, "/udp/")
	if !ok {
		if addr, ok = strings.CutPrefix(path, "/rtp/"); !ok {
			return "", lc, false
		}
	}
	from, group, named := strings.Cut(strings.TrimSuffix(addr, "/"), "@")
	if !named {
		from, group = "", from
	}
	if i := strings.LastIndexAny(group, ":~+-^"); i >= 0 {
		group = group[:i] + ":" + group[i+1:]
	}
	at, err := netip.ParseAddrPort(group)
	if err != nil || !at.Addr().IsMulticast() || at.Addr().Is4In6() || at.Addr().Zone() != "" || at.Port() < 1024 {
		return "", lc, false
	}
	canonical, lc.At = "/udp/"+at.String(), at
	if from != "" {
		if lc.From, err = netip.ParseAddr(from); err != nil || lc.From.Is4() != at.Addr().Is4() ||
			lc.From.IsMulticast() || lc.From.Is4In6() || lc.From.Zone() != "" {
			return "", lc, false
		}
		canonical = "/udp/" + lc.From.String() + "@" + at.String()
	}
	return canonical, lc, true
}
