package multicast

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/netip"
	"strings"

	"weir/proxy/format/sdp"
)

// Describe returns the SDP of a push from the given source address. session is the stream's own SDP, which is used only
// for plain RTP.
func (p *PushTarget) Describe(source netip.Addr, session *sdp.Session) string {
	var b strings.Builder
	id := p.id()
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\r\n", args...) }
	line("v=0")
	line("o=- %d %d IN IP4 %s", id, id, source)
	line("s=%s", strings.Map(printable, cmp.Or(p.Name, p.Path)))
	if a := p.To.Addr(); a.IsMulticast() {
		line("c=IN IP4 %s/%d", a, p.Way.TTL)
	} else {
		line("c=IN IP4 %s", a)
	}
	line("t=0 0")
	line("a=type:broadcast")
	line("a=recvonly")
	if SourceSpecific(p.To.Addr()) { // RFC 4570
		line("a=source-filter: incl IN IP4 %s %s", p.To.Addr(), source)
	}
	switch {
	case p.Plain:
		b.WriteString(session.MediaSections(int(p.To.Port())))
	case p.RTP:
		line("m=video %d RTP/AVP 33", p.To.Port())
		line("a=rtpmap:33 MP2T/90000")
	default:
		line("m=video %d udp 33", p.To.Port())
	}
	return b.String()
}

// id returns the SDP session ID, a hash of the push's path and target.
func (p *PushTarget) id() uint32 {
	h := fnv.New32a()
	h.Write([]byte(p.Path + p.String())) //nolint:errcheck // never fails
	return h.Sum32()
}

func printable(r rune) rune {
	if r < ' ' || r == 0x7f {
		return ' '
	}
	return r
}

// sapPort is the UDP port of the Session Announcement Protocol.
const sapPort = 9875

// SAPAddr returns the SAP address for the scope of the push's group (RFC 2974 §3). It returns the zero address if the
// push has the silent option or is not multicast.
func (p *PushTarget) SAPAddr() netip.AddrPort {
	a := p.To.Addr()
	to := netip.AddrFrom4([4]byte{224, 2, 127, 254})
	switch b := a.As4(); {
	case p.Silent || !a.IsMulticast():
		return netip.AddrPort{}
	case b[0] == 239 && b[1] >= 192 && b[1] < 196: // organization-local scope (RFC 2365 §6.2)
		to = netip.AddrFrom4([4]byte{239, 195, 255, 255})
	case b[0] == 239:
		to = netip.AddrFrom4([4]byte{239, 255, 255, 255})
	}
	return netip.AddrPortFrom(to, sapPort)
}

// SAPPacket returns a SAP announcement of an SDP, or its deletion (RFC 2974 §6).
func SAPPacket(source netip.Addr, text string, deletion bool) []byte {
	h := fnv.New32a()
	h.Write([]byte(text)) //nolint:errcheck // never fails
	flags := byte(0x20)
	if deletion {
		flags = 0x24
	}
	a := source.As4()
	b := append([]byte{flags, 0, byte(h.Sum32() >> 8), byte(h.Sum32())}, a[:]...)
	return append(append(b, "application/sdp\x00"...), text...)
}
