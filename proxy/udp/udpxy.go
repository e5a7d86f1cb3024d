package udp

import (
	"net/netip"
	"strings"
)

// GroupPath reads the paths by which players ask a proxy of theirs for a group: /udp/239.1.1.1:5004 or /rtp/239.1.1.1:5004,
// with @ or a sender and @ before the group, and another sign than the colon before the port. All that mean the same have
// one path, which is returned. Ports below 1024 and what is no group are none of them.
func ParseUDPXYPath(path string) (one string, in ListenConfig, ok bool) {
	where, ok := strings.CutPrefix(path, "/udp/")
	if !ok {
		if where, ok = strings.CutPrefix(path, "/rtp/"); !ok {
			return "", in, false
		}
	}
	from, group, named := strings.Cut(strings.TrimSuffix(where, "/"), "@")
	if !named {
		from, group = "", from
	}
	if i := strings.LastIndexAny(group, ":~+-^"); i >= 0 {
		group = group[:i] + ":" + group[i+1:]
	}
	at, err := netip.ParseAddrPort(group)
	if err != nil || !at.Addr().IsMulticast() || at.Addr().Is4In6() || at.Addr().Zone() != "" || at.Port() < 1024 {
		return "", in, false
	}
	one, in.At = "/udp/"+at.String(), at
	if from != "" {
		if in.From, err = netip.ParseAddr(from); err != nil || in.From.Is4() != at.Addr().Is4() || in.From.IsMulticast() || in.From.Is4In6() || in.From.Zone() != "" {
			return "", in, false
		}
		one = "/udp/" + in.From.String() + "@" + at.String()
	}
	return one, in, true
}
