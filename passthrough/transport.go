package passthrough

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtsp"
)

// A transportSpec is one entry of a Transport header.
type transportSpec struct{ rtsp.Transport }

// parseTransports returns the well-formed entries of a Transport header, in order of preference.
func parseTransports(value string) (all []transportSpec) {
	for _, t := range rtsp.ParseTransports(value) {
		if !t.Garbled {
			all = append(all, transportSpec{t})
		}
	}
	return all
}

// chooseTransport returns the viewer's first offer that the relay supports: unicast RTP over TCP, or over UDP if udp is
// true. The error is a *proxy.Refusal.
func chooseTransport(value string, viewer netip.Addr, udp bool) (transportSpec, error) {
	for _, t := range parseTransports(value) {
		if t.isUnicastTo(viewer) && (t.TCP || udp && t.Ports != rtsp.NoPair) {
			return t, nil
		}
	}
	return transportSpec{}, &proxy.Refusal{Reason: proxy.BadTransport}
}

// isUnicastTo reports whether t requests unicast RTP to the viewer's own address. Honoring other destinations would let
// clients use the server for denial-of-service attacks (RFC 2326 §12.39).
func (t transportSpec) isUnicastTo(viewer netip.Addr) bool {
	if t.Multicast || len(t.Profile) < 4 || !strings.EqualFold(t.Profile[:4], "RTP/") {
		return false
	}
	if t.Destination == "" {
		return true
	}
	a, err := netip.ParseAddr(t.Destination)
	return err == nil && a.Unmap().WithZone("") == viewer.Unmap().WithZone("")
}

// forOrigin returns the Transport header for the origin: the viewer's offer, converted to interleaved TCP.
func (t transportSpec) forOrigin(channels [2]int) string {
	return joinParams(t.Profile+"/TCP;unicast;interleaved="+formatPair(channels), t.Kept)
}

// responseTCP returns the Transport header that accepts the viewer's interleaved offer t. It carries over parameters
// such as ssrc from the origin's response.
func (t transportSpec) responseTCP(origin transportSpec, channels [2]int) string {
	return joinParams(t.Profile+t.Lower+";unicast;interleaved="+formatPair(channels), origin.Kept)
}

// responseUDP is like responseTCP for a UDP offer.
func (t transportSpec) responseUDP(origin transportSpec, server [2]int) string {
	return joinParams(t.Profile+t.Lower+";unicast;client_port="+formatPair(t.Ports)+";server_port="+formatPair(server),
		origin.Kept)
}

// ssrc returns the ssrc parameter (RFC 2326 §12.39), or 0 if it is absent.
func (t *transportSpec) ssrc() uint32 {
	for name, v := range wire.Params(strings.Join(t.Kept, ";")) {
		if n, err := strconv.ParseUint(v, 16, 32); name == "ssrc" && err == nil {
			return uint32(n)
		}
	}
	return 0
}

func joinParams(s string, params []string) string {
	return strings.Join(append([]string{s}, params...), ";")
}

func formatPair(p [2]int) string { return strconv.Itoa(p[0]) + "-" + strconv.Itoa(p[1]) }

// parseSession parses a Session header such as "id;timeout=60" (RFC 2326 §12.37). timeout is 0 if it is absent.
func parseSession(value string) (id string, timeout time.Duration, ok bool) {
	id, timeout = wire.ParseSession(value)
	ok = id != "" && !strings.ContainsFunc(id, func(r rune) bool {
		return r <= ' ' || r >= 0x7f || r == ',' || r == '"'
	})
	return id, timeout, ok
}

// formatSession formats a Session header. It rounds the timeout down to whole seconds, so that keep-alives arrive in
// time.
func formatSession(id string, timeout time.Duration) string {
	if timeout <= 0 {
		return id
	}
	return id + ";timeout=" + strconv.Itoa(max(1, int(timeout/time.Second)))
}
