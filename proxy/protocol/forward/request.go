package forward

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
)

// Request returns the upstream copy of a viewer's request, which shares its body. It removes the hop-by-hop headers,
// Weir-Peer, and any Forwarded, X-Forwarded-* and X-Real-Ip that the viewer sent. It adds id to Via and, if the context
// has a viewer address, sets Forwarded and X-Forwarded-For, -Proto, -Host and -Prefix; see proxy.PublicURL.
func Request(req *http.Request, id string) *http.Request {
	out := new(http.Request)
	*out = *req
	out.Header = RequestHeader(req, id)
	out.Close = false
	setForwarded(out.Header, req)
	outcome.TraceOf(req.Context()).SetHeaders(out.Header)
	if _, ok := out.Header["User-Agent"]; !ok {
		out.Header["User-Agent"] = []string{""} // an empty value suppresses the default of http.Transport
	}
	return out
}

// RequestHeader returns the headers that Request would send, without those that identify the viewer.
func RequestHeader(req *http.Request, id string) http.Header {
	h := make(http.Header, len(req.Header)+len(forwardedNames))
	all := make([]string, 0, len(req.Header)) // one allocation for the values, unless a name has several
	for name, values := range req.Header {
		switch {
		case isHopByHop(name), isProxyHeader(name):
			continue
		case values != nil: // nil suppresses a default
			all = append(all, values...)
			values = slices.Clip(all[len(all)-len(values):])
		}
		h[name] = values
	}
	removeNamed(h, req.Header["Connection"])
	if httpguts.HeaderValuesContainsToken(req.Header["Te"], "trailers") {
		h["Te"] = []string{"trailers"}
	}
	setUpgrade(h, upgradeOf(req.Header))
	addVia(h, req.ProtoMajor, req.ProtoMinor, id)
	return h
}

// isProxyHeader reports whether only the edge may set a header. It also matches underscores, which some servers treat
// as hyphens.
func isProxyHeader(name string) bool {
	if name == "" || !strings.Contains("XxFfWw", name[:1]) { // the common case
		return false
	}
	if slices.Contains(forwardedNames[:], name) { // as a proxy in front spells them
		return true
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	switch name {
	case "forwarded", "x-real-ip", "weir-peer", "weir-relay", "weir-viewer":
		return true
	}
	return strings.HasPrefix(name, "x-forwarded-")
}

func setForwarded(h http.Header, req *http.Request) {
	v := proxy.ViewerFrom(req.Context())
	addr := v.Addr.Addr().Unmap().WithZone("")
	if !addr.IsValid() {
		return // the edge's own request
	}
	public, client := proxy.PublicURL(req, ""), addr.String()
	values := [...]string{forwardedElement(client, public.Host, public.Scheme), client, public.Scheme, public.Host,
		v.Forwarded.Prefix}
	for i, name := range forwardedNames {
		if values[i] != "" {
			h[name] = values[i : i+1 : i+1]
		}
	}
}

var forwardedNames = [...]string{
	"Forwarded", "X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Forwarded-Prefix",
}

// forwardedElement formats one element of the Forwarded header (RFC 7239 §4).
func forwardedElement(addr, host, proto string) string {
	if strings.Contains(addr, ":") {
		addr = `"[` + addr + `]"`
	}
	b := append(append(make([]byte, 0, 128), "for="...), addr...)
	if host != "" {
		b = strconv.AppendQuote(append(b, ";host="...), host)
	}
	return string(append(append(b, ";proto="...), proto...))
}

// handleMaxForwards decrements the Max-Forwards header of an OPTIONS or TRACE request (RFC 9110 §7.6.2). If the value
// is zero or invalid, it responds to the request and returns true.
func handleMaxForwards(w http.ResponseWriter, req *http.Request) bool {
	hops := req.Header.Get("Max-Forwards")
	if hops == "" || req.Method != http.MethodOptions && req.Method != http.MethodTrace {
		return false
	}
	n, err := strconv.ParseUint(hops, 10, 31)
	switch {
	case err != nil:
		(&proxy.Refusal{Reason: proxy.BadRequest}).WriteHTTP(w)
	case n > 0:
		req.Header.Set("Max-Forwards", strconv.FormatUint(n-1, 10))
		return false
	case req.Method == http.MethodTrace: // echoing the request could reveal headers that a front proxy added
		(&proxy.Refusal{Reason: proxy.BadMethod}).WriteHTTP(w)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	return true
}
