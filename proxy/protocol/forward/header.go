package forward

import (
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/proxy"
)

// isHopByHop reports whether a header is hop-by-hop even if Connection does not name it (RFC 9110 §7.6.1).
func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
		"Http2-Settings", "Proxy-Authenticate", "Proxy-Authentication-Info", "Proxy-Authorization":
		return true
	}
	return name == proxy.OwnMediaHeader
}

// endToEnd lists the headers that are forwarded even if a client names them in Connection, which RFC 9110 §7.6.1
// forbids clients to do. Removing one would make the origin serve a different request from the one that this edge
// authorized.
var endToEnd = []string{
	"Accept-Ranges", "Age", "Authorization", "Cache-Control", "Cookie", "Date", "Etag", "Expect", "Expires", "Host",
	"Last-Modified", "Location", "Range", "Set-Cookie", "Vary", "Via",
}

// removeNamed removes the headers that the lines of a Connection header name.
func removeNamed(h http.Header, connection []string) {
	for _, line := range connection {
		for name := range strings.SplitSeq(line, ",") {
			name = textproto.CanonicalMIMEHeaderKey(textproto.TrimString(name))
			if isDroppable(name) {
				delete(h, name)
			}
		}
	}
}

func isDroppable(name string) bool {
	return !isHopByHop(name) && !slices.Contains(endToEnd, name) &&
		!strings.HasPrefix(name, "Content-") && !strings.HasPrefix(name, "If-")
}

// setUpgrade sets the headers for the result of upgradeOf.
func setUpgrade(h http.Header, protocol string) {
	if protocol != "" {
		h["Connection"], h["Upgrade"] = []string{"Upgrade"}, []string{protocol}
	}
}

// upgradeOf returns the protocol that a message upgrades to, or "". It ignores upgrades to HTTP or TLS, as RFC 9110
// §7.8 allows, because requests inside them would bypass admission control.
func upgradeOf(h http.Header) string {
	if !httpguts.HeaderValuesContainsToken(h["Connection"], "upgrade") {
		return ""
	}
	up := h.Get("Upgrade")
	for protocol := range strings.SplitSeq(strings.ToLower(up), ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(protocol), "/")
		if name == "h2c" || name == "h2" || name == "http" || name == "tls" || strings.ContainsFunc(up, isUnprintable) {
			return ""
		}
	}
	return up
}

func isUnprintable(r rune) bool { return r < ' ' || r > '~' }
