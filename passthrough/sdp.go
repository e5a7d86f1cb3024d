package passthrough

import (
	"net/netip"
	"net/url"
	"strings"

	"weir/proxy/format/sdp"
)

// viewerSDP rewrites an origin's SDP for the viewer. It translates absolute control URLs, records all control URLs in
// u, and neutralizes or removes anything that reveals the origin's address. Everything else is preserved byte for byte,
// including line endings.
func viewerSDP(body []byte, u *urlMapper) []byte {
	lines := sdpLines(string(body))
	groups := multicastMedia(lines)
	addrs := u.originAddrs(lines)
	out := make([]byte, 0, len(body)+64)
	for i, line := range lines {
		text := strings.TrimRight(line, "\r\n")
		end := line[len(text):]
		switch text[:min(2, len(text))] {
		case "o=":
			text = sdpOrigin(text)
		case "c=":
			text = sdpConnection(text)
		case "m=":
			if groups[i] {
				text = zeroPort(text)
			}
		case "s=":
			if revealsOrigin(text, addrs) {
				text = "s= " // RFC 8866 §5.3
			}
		case "i=", "u=", "e=", "p=":
			if revealsOrigin(text, addrs) {
				continue
			}
		case "a=":
			mapped, is := sdpControl(text, u)
			if isAddressAttribute(text) || !is && revealsOrigin(text, addrs) {
				continue
			}
			text = mapped
		}
		out = append(append(out, text...), end...)
	}
	return out
}

// sdpLines splits s into lines and keeps their terminators. It accepts CRLF, LF and bare CR, as some players do.
func sdpLines(s string) (lines []string) {
	for s != "" {
		n := strings.IndexAny(s, "\r\n") + 1
		switch {
		case n == 0:
			n = len(s)
		case strings.HasPrefix(s[n-1:], "\r\n"):
			n++
		}
		lines, s = append(lines, s[:n]), s[n:]
	}
	return lines
}

// sdpOrigin rewrites an o= line. It hides the address, and keeps the session ID and version, which show whether the SDP
// has changed.
func sdpOrigin(line string) string {
	f := strings.Fields(line[2:])
	for len(f) < 3 {
		f = append(f, "")
	}
	user := f[0]
	if user == "" || strings.ContainsAny(user, ".:@") { // the user name might be an address
		user = "-"
	}
	return "o=" + user + " " + digits(f[1]) + " " + digits(f[2]) + " IN IP4 127.0.0.1"
}

func digits(s string) string {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return "0"
	}
	return s
}

// sdpConnection replaces a c= line with the null address, which defers to SETUP (RFC 2326 §C.1.7).
func sdpConnection(line string) string {
	if f := strings.Fields(line[2:]); len(f) > 1 && strings.EqualFold(f[1], "IP6") {
		return "c=IN IP6 ::"
	}
	return "c=IN IP4 0.0.0.0"
}

// multicastMedia returns the indexes of the m= lines that have a multicast address at media or session level. Their
// ports would make players join the group instead of sending SETUP.
func multicastMedia(lines []string) map[int]bool {
	groups := map[int]bool{}
	session, at := false, -1
	for i, l := range lines {
		switch {
		case strings.HasPrefix(l, "m="):
			at = i
			groups[at] = session
		case strings.HasPrefix(l, "c=") && at < 0:
			session = isMulticastLine(l)
		case strings.HasPrefix(l, "c="):
			groups[at] = isMulticastLine(l)
		}
	}
	return groups
}

func isMulticastLine(line string) bool {
	f := strings.Fields(line[2:])
	if len(f) < 3 {
		return false
	}
	address, _, _ := strings.Cut(f[2], "/")
	a, err := netip.ParseAddr(address)
	return err == nil && a.IsMulticast()
}

// zeroPort sets the port of an m= line to 0, since SETUP negotiates it.
func zeroPort(line string) string {
	media, rest, ok := strings.Cut(line, " ")
	_, rest, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 {
		return line
	}
	return media + " 0 " + rest
}

// isAddressAttribute reports whether line is a source-filter (RFC 4570) or rtcp (RFC 3605) attribute. These describe
// the path from origin to edge, and would make players reject media from the edge.
func isAddressAttribute(line string) bool {
	name, _, _ := strings.Cut(line[2:], ":")
	name = strings.TrimSpace(name)
	return strings.EqualFold(name, "source-filter") || strings.EqualFold(name, "rtcp")
}

// sdpControl translates and records an a=control line. It returns other lines unchanged, with a false result.
func sdpControl(line string, u *urlMapper) (mapped string, is bool) {
	name, value, ok := strings.Cut(line[2:], ":")
	if !ok || !strings.EqualFold(strings.TrimSpace(name), "control") {
		return line, false
	}
	control := strings.Trim(value, " \t")
	u.learnControl(control)
	return strings.Replace(line, control, u.toViewer(u.absoluteControl(control)), 1), true
}

// originAddrs returns the hostnames and addresses of the origin that appear in the SDP or in the link.
func (u *urlMapper) originAddrs(lines []string) []string {
	addrs := sdp.Addresses(lines)
	if o, err := url.Parse(u.origin); err == nil && sdp.IsRevealingHost(o.Hostname()) {
		addrs = append(addrs, strings.ToLower(o.Hostname()))
	}
	return addrs
}

func revealsOrigin(line string, addrs []string) bool {
	return sdp.HasURL(line) || sdp.Reveals(line, addrs)
}
