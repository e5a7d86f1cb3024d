package sdp

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// A Destination is the address to which a track of an SDP file is sent.
type Destination struct {
	At   netip.AddrPort // a multicast group, or the unspecified address for unicast
	RTCP uint16         // the RTCP port; equals the RTP port with rtcp-mux
	From netip.Addr     // the only accepted source (RFC 4570); zero accepts any
}

// Destination returns the destination of track i, from its c= and m= lines (RFC 8866 §5.7, §5.14).
func (s *Session) Destination(i int) (p Destination, err error) {
	m := &s.Media[i]
	field := strings.Fields(m.lines[0])[1]
	field, _, _ = strings.Cut(field, "/") // drop the port count
	port, err := strconv.ParseUint(field, 10, 16)
	if err != nil || port == 0 {
		return p, fmt.Errorf("sdp: %.60q has no port; if the SDP is from an RTSP server, use its rtsp:// URL",
			m.lines[0])
	}
	group := netip.IPv4Unspecified()
	for _, l := range append(s.lines[:len(s.lines):len(s.lines)], m.lines...) { // the media-level c= wins
		if f := strings.Fields(l); strings.HasPrefix(l, "c=") && len(f) > 2 {
			addr, _, _ := strings.Cut(f[2], "/") // multicast addresses end in /ttl/count
			if ip, err := netip.ParseAddr(addr); err == nil && ip.IsMulticast() {
				group = ip
			} else if err == nil && ip.Is6() {
				group = netip.IPv6Unspecified()
			}
		}
	}
	p = Destination{At: netip.AddrPortFrom(group, uint16(port)), RTCP: uint16(port) + 1}
	if _, ok := attribute(m.lines, "rtcp-mux"); ok {
		p.RTCP = uint16(port)
	} else if v, ok := attribute(m.lines, "rtcp"); ok {
		if f := strings.Fields(v); len(f) > 0 {
			if n, err := strconv.ParseUint(f[0], 10, 16); err == nil && n > 0 {
				p.RTCP = uint16(n)
			}
		}
	}
	p.From = s.sourceFilter(m)
	return p, nil
}

// sourceFilter returns the source address in a line such as "a=source-filter: incl IN IP4 239.1.1.1 10.0.0.5".
func (s *Session) sourceFilter(m *Media) netip.Addr {
	v, ok := attribute(m.lines, "source-filter")
	if !ok {
		v = s.Attribute("source-filter")
	}
	if f := strings.Fields(v); len(f) == 5 && f[0] == "incl" {
		if from, err := netip.ParseAddr(f[4]); err == nil {
			return from
		}
	}
	return netip.Addr{}
}

// ParseFile is like Parse, for an SDP file that describes RTP pushed to fixed ports. Such a stream is live, so
// ParseFile drops a=range and treats no track as a back channel.
func ParseFile(text []byte) (*Session, error) {
	s, err := Parse(text)
	if err != nil {
		return nil, err
	}
	s.lines = slices.DeleteFunc(s.lines, isRange)
	for i := range s.Media {
		m := &s.Media[i]
		m.lines, m.BackChannel = slices.DeleteFunc(m.lines, isRange), false
		if _, err := s.Destination(i); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func isRange(line string) bool { return strings.HasPrefix(line, "a=range:") }
