package sdp

import (
	"bytes"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// dropped are attributes that are true between the origin and the edge only:
// addresses, sources, keys, and what Edge writes anew.
var hopByHopAttributes = []string{"control", "range", "source-filter", "rtcp", "ssrc", "ssrc-group", "candidate",
	"ice-ufrag", "ice-pwd", "ice-options", "fingerprint", "setup", "key-mgmt", "crypto", "alt", "etag", "mtag", "extmap-allow-mixed", "sendonly"}

// Edge returns the description that an edge gives its viewers of a live stream:
// the origin's lines, without its addresses, with controls trackID=0, trackID=1
// … in the order of the tracks (the same numbers as the origin's sections), no
// end, and no back channels.
func (s *Session) ForViewers() []byte {
	var b strings.Builder
	originAddrs := s.addresses()
	put := func(line string) { b.WriteString(line); b.WriteString("\r\n") }
	pass := func(line string) { // what is the origin's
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

// Facing returns a description by which players open sockets of the family that a viewer has, as GStreamer does. It names no address.
func WithAddressFamily(text []byte, viewer netip.Addr) []byte {
	four, six := []byte("c=IN IP4 0.0.0.0"), []byte("c=IN IP6 ::")
	if viewer.Unmap().Is6() {
		return bytes.ReplaceAll(text, four, six)
	}
	return bytes.ReplaceAll(text, six, four)
}

// about passes what the lines below a media line say, but for the control.
func (m *Media) copyLines(pass func(string)) {
	copyLinesOfType(m.lines, "i", pass)
	copyLinesOfType(m.lines, "b", pass)
	copyAttributes(m.lines, pass)
}

// Sections are the media that viewers are told of, in lines, where nobody sets them up: each next one has the next two
// ports.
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

// origin keeps the session's id and version, and says nothing of where it is.
func originLine(lines []string) string {
	for _, l := range lines {
		if f := strings.Fields(l); strings.HasPrefix(l, "o=") && len(f) >= 3 && isDigits(f[1]) && isDigits(f[2]) {
			return "o=- " + f[1] + " " + f[2] + " IN IP4 127.0.0.1"
		}
	}
	return "o=- 0 0 IN IP4 127.0.0.1"
}

func isDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }

// name is the session's name; RFC 8866 §5.3 wants a blank where there is none.
func sessionName(lines, originAddrs []string) string {
	for _, l := range lines {
		if v, ok := strings.CutPrefix(l, "s="); ok && v != "" && !strings.Contains(v, "://") && !Reveals(v, originAddrs) {
			return v
		}
	}
	return " "
}

// addresses are those that the description gives for the origin.
func (s *Session) addresses() []string {
	all := slices.Clone(s.lines)
	for _, m := range s.Media {
		all = append(all, m.lines...)
	}
	return Addresses(all)
}

// Addresses are those that the lines of a description give for where it is from, in lower case, without
// those that say nothing of that.
func Addresses(lines []string) (originAddrs []string) {
	for _, l := range lines {
		f := strings.Fields(l)
		if len(f) == 0 || !strings.HasPrefix(l, "o=") && !strings.HasPrefix(l, "c=") {
			continue
		}
		a, _, _ := strings.Cut(f[len(f)-1], "/") // of a group: /ttl/number
		if IsRevealingHost(a) {
			originAddrs = append(originAddrs, strings.ToLower(a))
		}
	}
	return originAddrs
}

// Telling reports whether an address or a name says where a machine is.
func IsRevealingHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && !ip.IsUnspecified() && !ip.IsLoopback() || err != nil && strings.Contains(host, ".") && len(host) > 3
}

// Tells reports whether a line names one of the addresses, or can be read as two.
func Reveals(line string, originAddrs []string) bool {
	low := strings.ToLower(line)
	return strings.ContainsAny(line, "\r\x00") || slices.ContainsFunc(originAddrs, func(a string) bool { return strings.Contains(low, a) })
}

// mediaLine is a media line with another port than the origin's. RTSP servers write 0: it is agreed in SETUP. The
// profile is the one that there is, whatever it is between the origin and the edge:
// players ask for what they read here.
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

// drops reports whether an attribute stays between origin and edge. A URL in a
// value would tell viewers where the origin is.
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
		return true // RFC 7273: of a clock and of time stamps that are not the edge's
	}
	return HasURL(a)
}

// SplitTrack cuts the control of one of Edge's tracks off the end of a path or
// query: "/cam/trackID=1" gives "/cam", 1, true. ffmpeg puts it behind the query.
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

// HasURL reports whether a line has a URL of RTSP in it: that is the origin's, and may hold a password.
func HasURL(line string) bool {
	low := strings.ToLower(line)
	return strings.Contains(low, "rtsp://") || strings.Contains(low, "rtsps://")
}
