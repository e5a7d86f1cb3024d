package webrtc

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"go.uber.org/zap"
)

const (
	maxCandidates = 8
	lookupTimeout = 2 * time.Second
)

// candidates returns the addresses to offer to the client of r. Names are resolved each time, for dynamic DNS.
func (s *Server) candidates(r *http.Request) (all []candidate) {
	bound := s.listener.LocalAddr().(*net.UDPAddr).AddrPort()
	add := func(addr netip.Addr, port int) {
		c := candidate{addr.Unmap().WithZone(""), cmp.Or(port, int(bound.Port())), cmp.Or(port, s.listener.TCPPort)}
		if !slices.Contains(all, c) {
			all = append(all, c)
		}
	}
	ctx, cancel := context.WithTimeout(r.Context(), lookupTimeout)
	defer cancel()
	for _, a := range s.cfg.addresses {
		addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", a.host)
		if err != nil {
			s.cfg.Log.Warn("cannot resolve -webrtc.address", zap.Error(err))
		}
		for _, addr := range addrs {
			add(addr, a.port)
		}
	}
	if len(all) == 0 {
		for _, addr := range localAddrs(r, bound.Addr()) {
			add(addr, 0)
		}
	}
	if len(all) > maxCandidates {
		s.candidateWarning.Do(func() {
			s.cfg.Log.Warn("WebRTC answers leave out addresses; list those that peers need in -webrtc.address",
				zap.Int("limit", maxCandidates), zap.Stringers("omitted", all[maxCandidates:]))
		})
	}
	return all[:min(len(all), maxCandidates)]
}

func (c candidate) String() string { return c.addr.String() }

// localAddrs returns the addresses of a listener that is bound to the given one, the best first.
func localAddrs(r *http.Request, bound netip.Addr) []netip.Addr {
	if !bound.IsUnspecified() {
		return []netip.Addr{bound}
	}
	var requested netip.Addr
	if local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr); ok {
		requested = local.AddrPort().Addr().Unmap()
	}
	var unlikely []netip.Addr
	interfaces, _ := net.Interfaces() // the requested address may do
	for _, i := range interfaces {
		if isUnlikely(i) { // only these, because each call reads the addresses of all interfaces
			unlikely = append(unlikely, unicastAddrs(i.Addrs)...)
		}
	}
	all := orderAddrs(requested, unicastAddrs(net.InterfaceAddrs), unlikely)
	return slices.DeleteFunc(all, func(a netip.Addr) bool { return bound.Is4() && !a.Is4() })
}

// containerBridge matches the interfaces that Docker, Podman, libvirt and LXC create for their guests.
var containerBridge = regexp.MustCompile(`^(docker|br-|podman|cni|virbr|lx[cd]br)`)

// isUnlikely reports whether peers on other hosts are unlikely to reach an interface.
func isUnlikely(i net.Interface) bool {
	return i.Flags&net.FlagRunning == 0 || containerBridge.MatchString(i.Name)
}

func unicastAddrs(list func() ([]net.Addr, error)) (all []netip.Addr) {
	addrs, _ := list()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().IsGlobalUnicast() {
			all = append(all, p.Addr())
		}
	}
	return all
}

// orderAddrs sorts the machine's addresses, because ffmpeg takes only the first, and the last may be cut. The address
// that the request was sent to leads, since the client is known to reach it. If that is a loopback address, the client
// may be a proxy for a remote peer, and it goes last.
func orderAddrs(requested netip.Addr, all, unlikely []netip.Addr) []netip.Addr {
	all = append(slices.DeleteFunc(all, func(a netip.Addr) bool { return slices.Contains(unlikely, a) }), unlikely...)
	switch {
	case requested.IsLoopback():
		return append(all, requested)
	case requested.IsValid():
		return slices.Insert(all, 0, requested)
	}
	return all
}
