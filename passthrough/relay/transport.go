package relay

import (
	"net/netip"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
)

// A transport is one offer or answer of a Transport field, as it passes here.
type transport struct{ rtsp.Transport }

var noChannels = rtsp.NoPair

// parseTransports returns those that make sense, in order of preference.
func parseTransports(value string) (all []transport) {
	for _, t := range rtsp.ParseTransports(value) {
		if !t.Garbled {
			all = append(all, transport{t})
		}
	}
	return all
}

// chooseTransport picks the first offer of a viewer that an edge can serve: RTP,
// for him alone, over TCP, or over UDP if there is any. The error is a
// *proxy.Refusal.
func chooseTransport(value string, viewer netip.Addr, udp bool) (transport, error) {
	for _, t := range parseTransports(value) {
		if t.isUnicastTo(viewer) && (t.TCP || udp && t.Ports != noChannels) {
			return t, nil
		}
	}
	return transport{}, &proxy.Refusal{Reason: proxy.BadTransport}
}

// serves reports whether an offer is of RTP to the viewer who makes it. To send
// where somebody else says is how a server is made a weapon (RFC 2326 §12.39).
func (t transport) isUnicastTo(viewer netip.Addr) bool {
	if t.Multicast || len(t.Profile) < 4 || !strings.EqualFold(t.Profile[:4], "RTP/") {
		return false
	}
	if t.Destination == "" {
		return true
	}
	a, err := netip.ParseAddr(t.Destination)
	return err == nil && a.Unmap().WithZone("") == viewer.Unmap().WithZone("")
}

// forOrigin is a viewer's offer as the origin gets it: one, and interleaved.
func (t transport) forOrigin(channels [2]int) string {
	return joinParams(t.Profile+"/TCP;unicast;interleaved="+formatPair(channels), t.Kept)
}

// answerTCP answers the viewer's offer t with what the origin said of its own.
func (t transport) responseTCP(origin transport, channels [2]int) string {
	return joinParams(t.Profile+t.Lower+";unicast;interleaved="+formatPair(channels), origin.Kept)
}

// answerUDP is answerTCP for an offer of ports.
func (t transport) responseUDP(origin transport, server [2]int) string {
	return joinParams(t.Profile+t.Lower+";unicast;client_port="+formatPair(t.Ports)+";server_port="+formatPair(server), origin.Kept)
}

// ssrc is that of the sender (RFC 2326 §12.39), 0 if it is not said.
func (t *transport) ssrc() uint32 {
	for _, p := range t.Kept {
		if name, v, _ := strings.Cut(p, "="); strings.EqualFold(strings.TrimSpace(name), "ssrc") {
			n, err := strconv.ParseUint(strings.Trim(v, " \t\""), 16, 32)
			if err == nil {
				return uint32(n)
			}
		}
	}
	return 0
}

func joinParams(s string, params []string) string {
	return strings.Join(append([]string{s}, params...), ";")
}

func formatPair(p [2]int) string { return strconv.Itoa(p[0]) + "-" + strconv.Itoa(p[1]) }

// parseSession reads "id;timeout=60" (RFC 2326 §12.37). A timeout of 0 means
// that none was said.
func parseSession(value string) (id string, timeout time.Duration, ok bool) {
	id, timeout = wire.ParseSession(value)
	ok = id != "" && !strings.ContainsFunc(id, func(r rune) bool { return r <= ' ' || r >= 0x7f || r == ',' || r == '"' })
	return id, timeout, ok
}

// formatSession is the reverse. Parts of a second are cut off, so that nobody
// comes too late.
func formatSession(id string, timeout time.Duration) string {
	if timeout <= 0 {
		return id
	}
	return id + ";timeout=" + strconv.Itoa(max(1, int(timeout/time.Second)))
}
