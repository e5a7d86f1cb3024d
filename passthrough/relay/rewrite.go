package relay

import (
	"slices"
	"strings"

	"weir/proxy/rtsp"
	"weir/proxy/wire"
)

// A requestChange is what changes in a request's header on its way to the
// origin. A field that is set is written, also where the viewer sent none; one
// that is "" stays as it came.
type requestRewrite struct {
	cseq, session, transport string
	authorization            string // the edge's answer to a challenge
	credentials              bool   // the edge has its own for this origin: the viewer's stay here
	via                      string // this edge's id
	urls                     *urlMapper
}

// requestHeader is a viewer's header as the origin gets it. Order, case and
// unknown fields are kept. Content-Length is left to wire, which knows the body.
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

// A responseChange is what changes in a response's header on its way to the
// viewer; see requestChange.
type responseRewrite struct {
	cseq, session, transport string
	credentials              bool // the edge has its own for this origin: challenges stay here
	urls                     *urlMapper
}

// responseHeader is an origin's header as the viewer gets it. Order, case and
// unknown fields are kept; Content-Length is left to wire. What Content-Base
// names is learnt.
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
		h = slices.DeleteFunc(h, func(f wire.Field) bool { return strings.EqualFold(f.Name, name) && isForeignURL(f.Value) })
		editHeader(h, name, c.urls.toViewer)
	}
	editHeader(h, "RTP-Info", func(v string) string { return mapRTPInfo(v, c.urls) })
	editHeader(h, "KeyMgmt", func(v string) string {
		return mapKeyMgmt(v, func(s string) (string, error) { return c.urls.toViewer(s), nil })
	})
	return h
}

// without returns a copy of h that has none of these fields.
func withoutHeaders(h wire.Header, names ...string) wire.Header {
	out := make(wire.Header, 0, len(h)+4)
	for _, f := range h {
		if !slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, f.Name) }) {
			out = append(out, f)
		}
	}
	return out
}

// set leaves one field of that name, where the first one was; where there was
// none it comes last, but CSeq first. Nothing is done for "".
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

// oneLine takes out what would end a header line: the next field is nobody's to
// write but ours.
func oneLine(value string) string {
	if !strings.ContainsAny(value, "\r\n\x00") {
		return value
	}
	return strings.NewReplacer("\r", "", "\n", "", "\x00", "").Replace(value)
}

// foreign reports whether a URL has a scheme that is not RTSP's: it would lead
// the viewer past the edge.
func isForeignURL(s string) bool {
	_, _, _, ok := splitURL(s)
	scheme, _, absolute := strings.Cut(s, ":")
	return !ok && absolute && !strings.ContainsAny(scheme, "/?#")
}

// looped reports whether a request has come through the edge of this id before
// (RFC 2068 §14.44: the second word is who received it).
func isLoop(h wire.Header, id string) bool {
	for _, v := range h.Values("Via") {
		for hop := range strings.SplitSeq(v, ",") {
			if f := strings.Fields(hop); len(f) > 1 && f[1] == id {
				return true
			}
		}
	}
	return false
}

// unsupported is what a proxy is required to know (RFC 2326 §12.27). No option
// has ever been registered that this one would.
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

// publicMethods takes the methods of those who publish out of a list.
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

// mapKeyMgmt maps the uri of a KeyMgmt header (RFC 4567 §4). What cannot be
// mapped stays.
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
