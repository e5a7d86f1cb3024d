package sdp

import (
	"bytes"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// hopByHopAttributes are the SDP attributes that apply only between the origin and the edge: addresses, sources, keys,
// and those that ForViewers replaces.
var hopByHopAttributes = []string{"control", "range", "source-filter", "rtcp", "ssrc", "ssrc-group", "candidate",
	"ice-ufrag", "ice-pwd", "ice-options", "fingerprint", "setup", "key-mgmt", "crypto", "alt", "etag", "mtag",
	"extmap-allow-mixed", "sendonly"}

// ForViewers returns the SDP that an edge gives to the viewers of a live stream. It keeps the origin's lines, except
// for its addresses, its time range and back channels. Each track's control is trackID=N, where N is its index in
// s.Media.
func (s *Session) ForViewers() []byte {
	var b strings.Builder
	originAddrs := s.addresses()
	put := func(line string) { b.WriteString(line); b.WriteString("\r\n") }
	pass := func(line string) { // filters lines copied from the origin
		if !Reveals(line, originAddrs) {
			put(line)
		}
	}
	put("v=0")
	put(originLine(s.lines))
	put("s=" + sessionName(s.lines, originAddrs))
	copyLinesOfType(s.lines, "i", pass)
	put("c=IN IP4 0.0.0.0")
	copyLinesOfType(s.lines, "b", pass)
	put("t=0 0")
	copyAttributes(s.lines, pass)
	put("a=control:*")
	put("a=range:npt=now-")
	for i, m := range s.Media {
		if !m.IsPlayable() {
			continue
		}
		put(mediaLine(m.lines[0], 0))
		m.copyLines(pass)
		put("a=control:trackID=" + strconv.Itoa(i))
	}
	return []byte(b.String())
}

// WithAddressFamily sets the unspecified address in the c= lines to the viewer's address family. Some players, such as
// GStreamer, choose the family of their UDP sockets from it.
func WithAddressFamily(text []byte, viewer netip.Addr) []byte {
	four, six := []byte("c=IN IP4 0.0.0.0"), []byte("c=IN IP6 ::")
	if viewer.Unmap().Is6() {
		return bytes.ReplaceAll(text, four, six)
	}
	return bytes.ReplaceAll(text, six, four)
}

// copyLines calls pass for each i= and b= line of the media section, and for each a= line that may be forwarded to
// viewers.
func (m *Media) copyLines(pass func(string)) {
	copyLinesOfType(m.lines, "i", pass)
	copyLinesOfType(m.lines, "b", pass)
	copyAttributes(m.lines, pass)
}

// MediaSections returns the m= sections of the playable tracks, for an SDP file of a stream that is pushed without
// RTSP. Track i uses port+2*i.
func (s *Session) MediaSections(port int) string {
	var b strings.Builder
	originAddrs := s.addresses()
	for i, m := range s.Media {
		if m.IsPlayable() {
			b.WriteString(mediaLine(m.lines[0], port+2*i) + "\r\n")
			m.copyLines(func(line string) {
				if !Reveals(line, originAddrs) {
					b.WriteString(line + "\r\n")
				}
			})
		}
	}
	return b.String()
}

// FormatSection returns the track's m= section with nothing but its a=rtpmap and a=fmtp lines.
func (m *Media) FormatSection() string {
	var b strings.Builder
	payloadTypes := strings.Fields(m.lines[0][2:])[3:]
	b.WriteString("m=" + m.Type + " 0 RTP/AVP " + strings.Join(payloadTypes, " ") + "\r\n")
	for _, l := range m.lines {
		if strings.HasPrefix(l, "a=rtpmap:") || strings.HasPrefix(l, "a=fmtp:") {
			b.WriteString(l + "\r\n")
		}
	}
	return b.String()
}

// originLine returns an o= line with the origin's session ID and version, but without its address.
func originLine(lines []string) string {
	for _, l := range lines {
		if f := strings.Fields(l); strings.HasPrefix(l, "o=") && len(f) >= 3 && isDigits(f[1]) && isDigits(f[2]) {
			return "o=- " + f[1] + " " + f[2] + " IN IP4 127.0.0.1"
		}
	}
	return "o=- 0 0 IN IP4 127.0.0.1"
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// sessionName returns the value of the s= line. If that is missing or reveals the origin, it returns a space, as RFC
// 8866 §5.3 recommends.
func sessionName(lines, originAddrs []string) string {
	for _, l := range lines {
		if v, ok := strings.CutPrefix(l, "s="); ok && v != "" && !strings.Contains(v, "://") &&
			!Reveals(v, originAddrs) {
			return v
		}
	}
	return " "
}

// addresses returns the origin's addresses from all sections of the SDP.
func (s *Session) addresses() []string {
	all := slices.Clone(s.lines)
	for _, m := range s.Media {
		all = append(all, m.lines...)
	}
	return Addresses(all)
}

// Addresses returns the hosts in the o= and c= lines for which IsRevealingHost is true, in lowercase.
func Addresses(lines []string) (originAddrs []string) {
	for _, l := range lines {
		f := strings.Fields(l)
		if len(f) == 0 || !strings.HasPrefix(l, "o=") && !strings.HasPrefix(l, "c=") {
			continue
		}
		a, _, _ := strings.Cut(f[len(f)-1], "/") // multicast addresses end in /ttl/count
		if IsRevealingHost(a) {
			originAddrs = append(originAddrs, strings.ToLower(a))
		}
	}
	return originAddrs
}

// IsRevealingHost reports whether an IP address or host name identifies a particular machine. Loopback and unspecified
// addresses do not.
func IsRevealingHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.IsUnspecified() && !ip.IsLoopback() ||
		err != nil && strings.Contains(host, ".") && len(host) > 3
}

// Reveals reports whether an SDP line contains one of the origin's addresses, or a CR or NUL that could hide a second
// line.
func Reveals(line string, originAddrs []string) bool {
	low := strings.ToLower(line)
	return strings.ContainsAny(line, "\r\x00") || slices.ContainsFunc(originAddrs, func(a string) bool {
		return strings.Contains(low, a)
	})
}

// mediaLine returns an m= line with the given port. RTSP servers use 0, because SETUP negotiates the port. Secure and
// feedback profiles become RTP/AVP: players request the profile that they read here, and the edge serves only that one.
func mediaLine(line string, port int) string {
	f := strings.Fields(line)
	f[1] = strconv.Itoa(port)
	switch strings.ToUpper(f[2]) {
	case "RTP/AVPF", "RTP/SAVP", "RTP/SAVPF":
		f[2] = "RTP/AVP"
	}
	return strings.Join(f, " ")
}

func copyLinesOfType(lines []string, kind string, put func(string)) {
	for _, l := range lines {
		if strings.HasPrefix(l, kind+"=") && !strings.Contains(l, "://") {
			put(l)
		}
	}
}

func copyAttributes(lines []string, put func(string)) {
	for _, l := range lines {
		if a, ok := strings.CutPrefix(l, "a="); ok && !isHopByHop(a) {
			put(l)
		}
	}
}

// isHopByHop reports whether an attribute must not reach viewers. That includes any with an RTSP URL, which would
// reveal the origin.
func isHopByHop(a string) bool {
	key, _, _ := strings.Cut(a, ":")
	for _, d := range hopByHopAttributes {
		if strings.EqualFold(strings.TrimSpace(key), d) {
			return true
		}
	}
	a = strings.ToLower(a)
	switch key = strings.ToLower(strings.TrimSpace(key)); {
	case key == "ts-refclk" && a != "ts-refclk:local", key == "mediaclk" && a != "mediaclk:sender":
		return true // RFC 7273: these describe the origin's clock and timestamps, not the edge's
	}
	return HasURL(a)
}

// SplitTrack removes the "/trackID=N" suffix, the track control that ForViewers assigns, from a path or query:
// "/cam/trackID=1" yields "/cam", 1, true. ffmpeg appends this suffix to the query.
func SplitTrack(s string) (rest string, track int, ok bool) {
	i := strings.LastIndex(s, "/trackID=")
	if i < 0 {
		return s, 0, false
	}
	n, err := strconv.ParseUint(s[i+len("/trackID="):], 10, 8)
	if err != nil {
		return s, 0, false
	}
	return s[:i], int(n), true
}

// HasURL reports whether line contains an RTSP URL. Such a URL points to the origin and may contain a password.
func HasURL(line string) bool {
	low := strings.ToLower(line)
	return strings.Contains(low, "rtsp://") || strings.Contains(low, "rtsps://")
}
