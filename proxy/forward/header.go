package forward

import (
	"maps"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// hopByHop lists the headers that are hop-by-hop even if Connection does not name them (RFC 9110 §7.6.1).
var hopByHop = []string{
	"Connection", "Proxy-Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
	"Http2-Settings", "Proxy-Authenticate", "Proxy-Authentication-Info", "Proxy-Authorization",
}

// endToEnd lists the headers that are forwarded even if a client names them in Connection, which RFC 9110 §7.6.1
// forbids clients to do. Removing one would make the origin serve a different request from the one that this edge
// authorized.
var endToEnd = []string{
	"Accept-Ranges", "Age", "Authorization", "Cache-Control", "Cookie", "Date", "Etag", "Expect", "Expires", "Host",
	"Last-Modified", "Location", "Range", "Set-Cookie", "Vary", "Via",
}

// removeHopByHop removes the hop-by-hop headers, except for "TE: trailers" and a permitted upgrade.
func removeHopByHop(h http.Header) {
	upgrade := upgradeOf(h)
	for _, line := range h["Connection"] {
		for name := range strings.SplitSeq(line, ",") {
			if name = textproto.CanonicalMIMEHeaderKey(textproto.TrimString(name)); isDroppable(name) {
				delete(h, name)
			}
		}
	}
	trailers := httpguts.HeaderValuesContainsToken(h["Te"], "trailers")
	maps.DeleteFunc(h, func(name string, _ []string) bool { return slices.Contains(hopByHop, name) })
	if trailers {
		h["Te"] = []string{"trailers"}
	}
	if upgrade != "" {
		h["Connection"], h["Upgrade"] = []string{"Upgrade"}, []string{upgrade}
	}
}

func isDroppable(name string) bool {
	return !slices.Contains(endToEnd, name) && !slices.Contains(hopByHop, name) &&
		!strings.HasPrefix(name, "Content-") && !strings.HasPrefix(name, "If-")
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
