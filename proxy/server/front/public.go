package front

import (
	"cmp"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// Headers in which a reverse proxy reports the URL that the client requested.
const (
	xForwardedProto  = "X-Forwarded-Proto"
	xForwardedHost   = "X-Forwarded-Host"
	xForwardedPrefix = "X-Forwarded-Prefix"
)

// maxForwardedValue is the longest host or prefix, in bytes, that a reverse proxy can report.
const maxForwardedValue = 260

// forwardedURL returns what a trusted proxy reports about the client's URL; addrField is the result of addrHeader. Of
// several hosts or prefixes the last counts, because a proxy that appends keeps what the client has forged. Of several
// schemes the first counts: it belongs to the proxy that terminated TLS, and a client gains nothing by forging it.
func forwardedURL(h *requestHeader, addrField knownHeader) (u proxy.ForwardedURL) {
	scheme, _, _ := strings.Cut(h.get(forwardedProtoField), ",")
	host := lastElement(h.get(forwardedHostField))
	if addrField == forwardedField {
		first, _, _ := strings.Cut(h.get(forwardedField), ",")
		scheme = cmp.Or(forwardedParameter(first, "proto"), scheme)
		host = cmp.Or(forwardedParameter(lastElement(h.get(forwardedField)), "host"), host)
	}
	u.Scheme = validScheme(scheme)
	if host != "" {
		u.Host = validHost(host)
	}
	if h.has(forwardedPrefixField) {
		u.Prefix = validPrefix(lastElement(h.get(forwardedPrefixField)))
	}
	return u
}

func lastElement(list string) string {
	return strings.Trim(list[strings.LastIndexByte(list, ',')+1:], " \t")
}

// validScheme returns "http", "https" or "". Traefik reports ws or wss for WebSockets.
func validScheme(s string) string {
	switch strings.ToLower(strings.Trim(s, " \t")) {
	case "http", "ws":
		return "http"
	case "https", "wss":
		return "https"
	}
	return ""
}

// validHost returns s if it is a host name or an IP address with an optional port, and otherwise "".
func validHost(s string) string {
	host := s
	if i := strings.LastIndexByte(s, ':'); i > strings.LastIndexByte(s, ']') {
		if port, err := strconv.ParseUint(s[i+1:], 10, 16); err != nil || port == 0 {
			return ""
		}
		host = s[:i]
	}
	valid := host != "" && !strings.ContainsAny(host, ":[]")
	if len(host) > 2 && host[0] == '[' && host[len(host)-1] == ']' {
		a, _ := netip.ParseAddr(host[1 : len(host)-1])
		valid = a.Is6()
	}
	if !valid || len(s) > maxForwardedValue || !allInClass(s, inHost) {
		return ""
	}
	return s
}

// validPrefix returns s without its trailing slash if it is a clean, percent-encoded absolute path, and otherwise "".
// Such a path cannot turn a Location into another host's URL, or add an attribute to a cookie.
func validPrefix(s string) string {
	s = strings.TrimSuffix(s, "/")
	if !strings.HasPrefix(s, "/") || len(s) > maxForwardedValue || !allInClass(s, inTarget) ||
		strings.ContainsAny(s, "\"<>?;\\^`{|}") {
		return ""
	}
	for segment := range strings.SplitSeq(s[1:], "/") {
		name, err := url.PathUnescape(segment)
		if err != nil || name == "" || name == "." || name == ".." ||
			strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r == '/' || r == '\\' }) {
			return ""
		}
	}
	return s
}

// hasTokenInURL reports whether admission control may have taken credentials from the query of v.
func hasTokenInURL(v *proxy.Viewer) bool {
	return v.Taken != nil && len(v.Taken.Parameters) > 0 && strings.Contains(v.Target, "?")
}

// A publicURLResponseWriter applies a publicURLEditor to a response.
type publicURLResponseWriter struct {
	http.ResponseWriter
	editor  publicURLEditor
	adapted bool
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (w *publicURLResponseWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w *publicURLResponseWriter) WriteHeader(code int) {
	if code >= http.StatusOK {
		w.adapt(code)
	}
	w.ResponseWriter.WriteHeader(code)
}

// Write implements io.Writer.
func (w *publicURLResponseWriter) Write(b []byte) (int, error) {
	w.adapt(http.StatusOK)
	return w.ResponseWriter.Write(b)
}

// ReadFrom implements io.ReaderFrom, so that net/http can still use sendfile.
func (w *publicURLResponseWriter) ReadFrom(src io.Reader) (int64, error) {
	w.adapt(http.StatusOK)
	return io.Copy(w.ResponseWriter, src)
}

// Flush implements http.Flusher.
func (w *publicURLResponseWriter) Flush() { _ = w.FlushError() } // the next write reports the error

// FlushError flushes the response. http.ResponseController calls it.
func (w *publicURLResponseWriter) FlushError() error {
	w.adapt(http.StatusOK)
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// adapt rewrites the header, once.
func (w *publicURLResponseWriter) adapt(code int) {
	if !w.adapted {
		w.adapted = true
		w.editor.edit(code, w.Header())
	}
}

// A publicURLEditor adapts a response header to the URL that the viewer requested. It adds the reverse proxy's prefix
// to the paths in redirects and cookies, and the viewer's token to redirects within this edge. The modes never see the
// result, so the cache cannot store it.
type publicURLEditor struct{ viewer *proxy.Viewer }

// editEncoded is edit for the header of a hit. Few have a field that it would change.
func (e publicURLEditor) editEncoded(h proxy.EncodedHeader) proxy.EncodedHeader {
	isSignedDocument := e.viewer.PathToken != "" && isDocument(string(h.Get("Content-Type")))
	if !isSignedDocument && !h.Has("Location") && !h.Has("Content-Location") && !h.Has("Set-Cookie") {
		return h
	}
	return h.Edit(func(fields http.Header) { e.edit(h.Status(), fields) })
}

// edit replaces the slices of values, because the cache may share them.
func (e publicURLEditor) edit(code int, h http.Header) {
	if e.viewer.Forwarded.Prefix != "" {
		e.addPrefix(h)
	}
	hasPathToken := e.viewer.PathToken != ""
	if hasPathToken {
		limitReferrer(h)
	}
	to := h.Get("Location")
	if to == "" || code/100 != 3 {
		return
	}
	if hasPathToken {
		e.keepPathToken(h)
	} else if signed := e.withToken(to); signed != to {
		setSignedLocation(h, signed)
	}
}

func (e publicURLEditor) addPrefix(h http.Header) {
	for _, name := range []string{"Location", "Content-Location"} {
		if to := h.Get(name); to != "" {
			h.Set(name, e.withPrefix(to))
		}
	}
	if cookies := slices.Clone(h["Set-Cookie"]); cookies != nil {
		for i, c := range cookies {
			cookies[i] = e.cookieWithPrefix(c)
		}
		h["Set-Cookie"] = cookies
	}
}

// withToken adds the credentials from the request's query to a redirect's target, unless that names a host or has
// credentials of its own.
func (e publicURLEditor) withToken(location string) string {
	token := e.viewer.CredentialQuery()
	u, err := url.Parse(location)
	// Browsers read a backslash as a slash, and any number of leading slashes as the start of a host.
	if err != nil || u.Scheme != "" || strings.HasPrefix(location, "//") || strings.Contains(location, `\`) ||
		token == "" || e.viewer.Taken.Strip(u.RawQuery) != u.RawQuery {
		return location
	}
	target, fragment, hasFragment := strings.Cut(location, "#")
	if strings.Contains(target, "?") {
		target += "&" + token
	} else {
		target += "?" + token
	}
	if hasFragment {
		target += "#" + fragment
	}
	return target
}

// withPrefix adds the prefix to a reference that is an absolute path. An origin that honors X-Forwarded-Prefix has
// already done so, which shows unless the requested path itself starts like the prefix.
func (e publicURLEditor) withPrefix(ref string) string {
	prefix := e.viewer.Forwarded.Prefix
	if !strings.HasPrefix(ref, "/") || strings.HasPrefix(ref, "//") ||
		startsWithPath(ref, prefix) && !startsWithPath(e.viewer.Target, prefix) {
		return ref
	}
	return prefix + ref
}

// startsWithPath reports whether the path of ref is dir or lies below it.
func startsWithPath(ref, dir string) bool {
	rest, ok := strings.CutPrefix(ref, dir)
	return ok && (rest == "" || rest[0] == '/' || rest[0] == '?')
}

// cookieWithPrefix adds the prefix to the Path attribute of a Set-Cookie value.
func (e publicURLEditor) cookieWithPrefix(cookie string) string {
	if strings.HasPrefix(cookie, "__Host-") { // browsers accept it only with Path=/
		return cookie
	}
	parts := strings.Split(cookie, ";")
	for i, attribute := range parts[1:] {
		switch name, path, _ := strings.Cut(attribute, "="); {
		case !strings.EqualFold(strings.TrimSpace(name), "path"):
		case path == "/":
			parts[i+1] = name + "=" + e.viewer.Forwarded.Prefix
		default:
			parts[i+1] = name + "=" + e.withPrefix(path)
		}
	}
	return strings.Join(parts, ";")
}
