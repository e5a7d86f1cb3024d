package passthrough

import (
	"net/http"
	"slices"
	"strings"

	"weir/proxy/format/wire"
	"weir/proxy/protocol/forward"
	"weir/proxy/protocol/rtsp"
)

// A requestRewrite lists the header changes for a request to an origin. A nonempty value replaces or adds its header;
// an empty one leaves the header unchanged.
type requestRewrite struct {
	cseq, session, transport string
	authorization            string // the edge's Authorization header
	credentials              bool   // the edge has its own credentials, so the viewer's are removed
	via                      string // ID of this edge, appended to Via
	urls                     *urlMapper
}

// requestHeader returns the viewer's headers h, rewritten for the origin. It preserves order, case and unknown headers.
// It drops Content-Length, which package wire derives from the body.
func requestHeader(h wire.Header, c requestRewrite) wire.Header {
	h = withoutHeaders(h, "Content-Length", "Proxy-Require", "Weir-Peer")
	if c.credentials || c.authorization != "" {
		h = withoutHeaders(h, "Authorization", "Proxy-Authorization")
	}
	setHeader(&h, "CSeq", c.cseq)
	setHeader(&h, "Session", c.session)
	setHeader(&h, "Transport", c.transport)
	setHeader(&h, "Authorization", c.authorization)
	if c.via != "" {
		setHeader(&h, "Via", strings.Join(append(h.Values("Via"), "RTSP/1.0 "+c.via), ", "))
	}
	if c.urls != nil {
		editHeader(h, "KeyMgmt", func(v string) string { return mapKeyMgmt(v, c.urls.toOrigin) })
	}
	return h
}

// A responseRewrite lists the header changes for a response to a viewer, like requestRewrite.
type responseRewrite struct {
	cseq, session, transport string
	credentials              bool // the edge has its own credentials, so challenges are removed
	urls                     *urlMapper
}

// responseHeader returns the origin's headers h, rewritten for the viewer. It preserves order, case and unknown
// headers, and drops Content-Length. It also records Content-Base in the URL mapper.
func responseHeader(h wire.Header, c responseRewrite) wire.Header {
	h = withoutHeaders(h, "Content-Length", "Via", "Weir-Peer")
	if c.credentials {
		h = withoutHeaders(h, "WWW-Authenticate", "Proxy-Authenticate", "Authentication-Info")
	}
	setHeader(&h, "CSeq", c.cseq)
	setHeader(&h, "Session", c.session)
	setHeader(&h, "Transport", c.transport)
	editHeader(h, "Public", publicMethods)
	editHeader(h, "Allow", publicMethods)
	if c.urls == nil {
		return h
	}
	if base := h.Get("Content-Base"); base != "" {
		c.urls.learn(base)
	}
	for _, name := range []string{"Content-Base", "Content-Location", "Location"} {
		h = slices.DeleteFunc(h, func(f wire.Field) bool {
			return strings.EqualFold(f.Name, name) && isForeignURL(f.Value)
		})
		editHeader(h, name, c.urls.toViewer)
	}
	editHeader(h, "RTP-Info", func(v string) string { return mapRTPInfo(v, c.urls) })
	editHeader(h, "KeyMgmt", func(v string) string {
		return mapKeyMgmt(v, func(s string) (string, error) { return c.urls.toViewer(s), nil })
	})
	return h
}

// withoutHeaders returns a copy of h without the named headers.
func withoutHeaders(h wire.Header, names ...string) wire.Header {
	out := make(wire.Header, 0, len(h)+4)
	for _, f := range h {
		if !slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, f.Name) }) {
			out = append(out, f)
		}
	}
	return out
}

// setHeader sets the first header with the given name and removes any duplicates. A new header is appended, except for
// CSeq, which goes first. An empty value does nothing.
func setHeader(h *wire.Header, name, value string) {
	if value == "" {
		return
	}
	value = oneLine(value)
	at := slices.IndexFunc(*h, func(f wire.Field) bool { return strings.EqualFold(f.Name, name) })
	switch {
	case at >= 0:
		(*h)[at].Value = value
		rest := slices.DeleteFunc((*h)[at+1:], func(f wire.Field) bool { return strings.EqualFold(f.Name, name) })
		*h = (*h)[:at+1+len(rest)]
	case name == "CSeq":
		*h = slices.Insert(*h, 0, wire.Field{Name: name, Value: value})
	default:
		h.Add(name, value)
	}
}

func editHeader(h wire.Header, name string, f func(string) string) {
	for i := range h {
		if strings.EqualFold(h[i].Name, name) {
			h[i].Value = oneLine(f(h[i].Value))
		}
	}
}

// oneLine removes CR, LF and NUL from a header value, to prevent header injection.
func oneLine(value string) string {
	if !strings.ContainsAny(value, "\r\n\x00") {
		return value
	}
	return strings.NewReplacer("\r", "", "\n", "", "\x00", "").Replace(value)
}

// isForeignURL reports whether s is an absolute URL with a non-RTSP scheme, which would lead the viewer around the
// edge.
func isForeignURL(s string) bool {
	_, _, _, ok := splitURL(s)
	scheme, _, absolute := strings.Cut(s, ":")
	return !ok && absolute && !strings.ContainsAny(scheme, "/?#")
}

// isLoop reports whether the request has already passed through the edge with this ID (RFC 2068 §14.44).
func isLoop(h wire.Header, id string) bool {
	return forward.IsLoop(http.Header{"Via": h.Values("Via")}, id)
}

// unsupportedOptions returns the option tags in Proxy-Require (RFC 2326 §12.27). The relay supports none, as none has
// been registered.
func unsupportedOptions(h wire.Header) (options []string) {
	for _, v := range h.Values("Proxy-Require") {
		for option := range strings.SplitSeq(v, ",") {
			if option = strings.TrimSpace(option); option != "" {
				options = append(options, option)
			}
		}
	}
	return options
}

// publicMethods removes ANNOUNCE and RECORD from a Public or Allow header value.
func publicMethods(value string) string {
	all := strings.Split(value, ",")
	left := slices.DeleteFunc(slices.Clone(all), func(m string) bool {
		m = strings.TrimSpace(m)
		return strings.EqualFold(m, "ANNOUNCE") || strings.EqualFold(m, "RECORD")
	})
	if len(left) == len(all) {
		return value
	}
	return strings.TrimSpace(strings.Join(left, ","))
}

// mapKeyMgmt rewrites the uri parameters of a KeyMgmt header (RFC 4567 §4). A URI that cannot be mapped is left
// unchanged.
func mapKeyMgmt(value string, to func(string) (string, error)) string {
	for p := range rtsp.SplitQuoted(value, ';') {
		if len(p) > 4 && strings.EqualFold(p[:4], "uri=") {
			uri := strings.Trim(p[4:], `"`)
			if mapped, err := to(uri); err == nil {
				value = strings.Replace(value, p, p[:4]+strings.Replace(p[4:], uri, mapped, 1), 1)
			}
		}
	}
	return value
}
