package origin

import (
	"fmt"
	"net"
	"net/netip"
	"strings"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/udp"
)

// A multicastAllowlist lists the multicast groups that viewers may request by address (see udp.ParseUDPXYPath).
type multicastAllowlist struct {
	networks []netip.Prefix
	iface    string // interface on which to join; empty means the default route
}

// groups parses -udpxy.
func (o Options) groups() (g multicastAllowlist, err error) {
	networks, options, _ := strings.Cut(o.Groups, "#")
	for text := range strings.SplitSeq(networks, ",") {
		if text = strings.TrimSpace(text); text == "" {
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
	if on, ok := strings.CutPrefix(options, "interface="); ok && on != "" && !strings.Contains(on, ",") {
		g.iface = on
	} else if options != "" {
		return g, fmt.Errorf("-udpxy: #%s: the only option is #interface=NAME, once and at the end", options)
	}
	return g, nil
}

// A multicastGroup is a multicast group named by a request path.
type multicastGroup struct{ udp.ListenConfig }

// lookup returns the group that path names, if it is allowed. path must be in the canonical form returned by
// udp.ParseUDPXYPath.
func (a *multicastAllowlist) lookup(path string) (multicastGroup, bool) {
	if len(a.networks) == 0 {
		return multicastGroup{}, false
	}
	one, in, ok := udp.ParseUDPXYPath(path)
	if !ok || one != path {
		return multicastGroup{}, false
	}
	in.Interface = a.iface
	for _, network := range a.networks {
		if network.Contains(in.At.Addr()) {
			return multicastGroup{in}, true
		}
	}
	return multicastGroup{}, false
}

// link returns a link to the group. The group is not a configured origin, so it has no health state.
func (g multicastGroup) link(w proxy.DialRequest) (*proxy.Link, error) {
	if !w.AnySource {
		return nil, &proxy.Refusal{Reason: proxy.NeedsSplitter, Err: errNotRelayed}
	}
	return &proxy.Link{Conn: nopConn{}, URL: g.URL("udp"), Origin: g.At.String(), Fail: func(error) {}}, nil
}

// hintAtGroups logs, at most once a minute, that a request failed because its multicast group is not in
// -udpxy.
func (b *Balancer) hintAtGroups(path string, detail error) {
	one, _, named := udp.ParseUDPXYPath(path)
	if _, may := b.groups.lookup(one); named && !may && proxy.Refused(detail).Reason == proxy.NoOrigin {
		b.groupHint.Do(func() {
			b.log.Info("requested multicast group is not allowed; add it to -udpxy", zap.String("path", path))
		})
	}
}

// nopConn is the placeholder Conn of a link that has no connection. Only Close may be called.
type nopConn struct{ net.Conn }

// Close implements [net.Conn].
func (nopConn) Close() error { return nil }

// hasSource reports whether a path has a -source.
func (b *Balancer) hasSource(path string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.hasSource(path)
}
