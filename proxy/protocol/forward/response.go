package forward

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// Response prepares an upstream response for the viewer: it removes the hop-by-hop headers and adds id to Via.
func Response(res *http.Response, id string) {
	if res.Header == nil {
		res.Header = http.Header{}
	}
	upgrade := ""
	if res.StatusCode == http.StatusSwitchingProtocols { // a mere offer is hop-by-hop
		upgrade = upgradeOf(res.Header)
	}
	removeNamed(res.Header, res.Header["Connection"])
	maps.DeleteFunc(res.Header, func(name string, _ []string) bool { return isHopByHop(name) })
	setUpgrade(res.Header, upgrade)
	addVia(res.Header, res.ProtoMajor, res.ProtoMinor, id)
}

// IsBlank reports whether res is the 200 that net/http sends for a handler that has written nothing: it has no body,
// and no field that describes one. net/http responds like that if a handler returns without writing.
func IsBlank(res *http.Response) bool {
	if res.StatusCode != http.StatusOK || res.ContentLength != 0 {
		return false
	}
	return !slices.ContainsFunc(descriptiveFields, func(name string) bool { return res.Header[name] != nil })
}

var descriptiveFields = []string{"Content-Type", "Etag", "Last-Modified", "Cache-Control", "Expires"}

// addVia appends id and the received protocol version to the Via header (RFC 9110 §7.6.3).
func addVia(h http.Header, major, minor int, id string) {
	via := strconv.Itoa(major) + "." + strconv.Itoa(minor) + " " + id
	if before := h["Via"]; len(before) > 0 {
		via = strings.Join(before, ", ") + ", " + via
	}
	h["Via"] = []string{via}
}

// IsLoop reports whether the Via header shows that the request has already passed through the edge named id.
func IsLoop(h http.Header, id string) bool {
	for _, line := range h["Via"] {
		for hop := range strings.SplitSeq(line, ",") {
			if f := strings.Fields(hop); len(f) > 1 && f[1] == id {
				return true
			}
		}
	}
	return false
}
