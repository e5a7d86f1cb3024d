package h2

import (
	"cmp"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// A Request is the header of a request.
type Request struct {
	Method string
	Host   string // from :authority or Host
	Target string // from :path; it may be an invalid URL
	// Fields are the regular fields. Their names are in lower case and not empty, and cookies may be split.
	Fields []hpack.HeaderField

	length      int64 // from Content-Length, or -1
	isTruncated bool  // it exceeds maxHeaderList
}

// parseRequest returns false for a malformed request (§8.1.1). The Framer has checked the syntax and order of fields.
func parseRequest(f *http2.MetaHeadersFrame) (r Request, ok bool) {
	r = Request{Fields: f.RegularFields(), length: -1, isTruncated: f.Truncated}
	scheme := ""
	for _, field := range f.PseudoFields() {
		switch field.Name {
		case ":method":
			r.Method = field.Value
		case ":authority":
			r.Host = field.Value
		case ":path":
			r.Target = field.Value
		case ":scheme":
			scheme = field.Value
		default:
			return r, false
		}
	}
	if r.isTruncated {
		return r, true
	}
	dependsOnItself := f.Priority.StreamDep == f.StreamID
	if dependsOnItself || !r.readFields() || !r.hasValidTarget(scheme) {
		return r, false
	}
	lacksBody := f.StreamEnded() && r.length > 0
	return r, !lacksBody && httpguts.ValidHeaderFieldName(r.Method)
}

// isFromJava reports whether r has the default User-Agent of Java's HttpClient; see conn.handOver.
func (r *Request) isFromJava() bool {
	return slices.ContainsFunc(r.Fields, func(f hpack.HeaderField) bool {
		return f.Name == "user-agent" && strings.HasPrefix(f.Value, "Java-http-client/")
	})
}

// readFields reads Host and Content-Length. It reports whether an HTTP/1.1 origin would understand the request in the
// same way (§8.2.2, §8.3.1).
func (r *Request) readFields() bool {
	hasHost, hasTE := false, false
	for _, field := range r.Fields {
		switch value := field.Value; field.Name {
		case "host":
			if hasHost {
				return false
			}
			r.Host, hasHost = cmp.Or(r.Host, value), true // as in net/http, :authority replaces it
		case "te":
			if hasTE || (value != "trailers" && value != "") {
				return false
			}
			hasTE = true
		case "content-length":
			n, err := strconv.ParseUint(value, 10, 63)
			if err != nil || (r.length >= 0 && r.length != int64(n)) {
				return false
			}
			r.length = int64(n)
		default:
			if isConnectionField(field.Name) {
				return false
			}
		}
	}
	return true
}

// isConnectionField reports whether a lower-case name is one that HTTP/2 forbids (§8.2.2).
func isConnectionField(name string) bool {
	switch name {
	case "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade":
		return true
	}
	return false
}

func (r *Request) hasValidTarget(scheme string) bool {
	if !httpguts.ValidHostHeader(r.Host) {
		return false
	}
	if r.Method == http.MethodConnect {
		return r.Host != "" && r.Target == "" && scheme == ""
	}
	isHTTP := scheme == "https" || scheme == "http"
	return isHTTP && (strings.HasPrefix(r.Target, "/") || r.Target == "*")
}

// Header returns a new copy of the fields, without Host and with one Cookie (§8.2.3).
func (r *Request) Header() http.Header {
	h := make(http.Header, len(r.Fields))
	values := make([]string, len(r.Fields))
	for i, field := range r.Fields {
		name := canonicalName(field.Name)
		if before := h[name]; before != nil {
			h[name] = append(before, field.Value)
		} else {
			values[i] = field.Value
			h[name] = values[i : i+1 : i+1]
		}
	}
	delete(h, "Host")
	if cookies := h["Cookie"]; len(cookies) > 1 {
		h["Cookie"] = []string{strings.Join(cookies, "; ")}
	}
	return h
}

// browserNames has the canonical form of the names that browsers send, which saves an allocation for each.
var browserNames = func() map[string]string {
	names := map[string]string{}
	for name := range strings.FieldsSeq(`accept accept-encoding accept-language cache-control cookie origin priority
		range referer sec-ch-ua sec-ch-ua-mobile sec-ch-ua-platform sec-fetch-dest sec-fetch-mode sec-fetch-site te
		user-agent`) {
		names[name] = http.CanonicalHeaderKey(name)
	}
	return names
}()

func canonicalName(name string) string {
	if canonical, ok := browserNames[name]; ok {
		return canonical
	}
	return http.CanonicalHeaderKey(name)
}

// httpRequest returns what net/http would pass to a handler. It runs without c.mu.
func (s *Stream) httpRequest() (*http.Request, error) {
	r := http.Request{
		Method: s.Request.Method, Host: s.Request.Host, RequestURI: s.Request.Target, Header: s.Request.Header(),
		Proto: "HTTP/2.0", ProtoMajor: 2, Body: http.NoBody, RemoteAddr: s.c.Conn.RemoteAddr().String(), TLS: s.c.TLS,
	}
	var err error
	if r.Method == http.MethodConnect {
		r.URL, r.RequestURI = &url.URL{Host: r.Host}, r.Host
	} else if r.URL, err = url.ParseRequestURI(r.RequestURI); err != nil {
		return nil, err
	}
	expectsContinue := httpguts.HeaderValuesContainsToken(r.Header["Expect"], "100-continue")
	if expectsContinue {
		delete(r.Header, "Expect")
	}
	r.Trailer = declaredTrailer(r.Header)
	delete(r.Header, "Trailer")
	if b := s.body; b != nil {
		b.needsContinue, b.declared = expectsContinue, r.Trailer
		r.Body, r.ContentLength = b, b.length
	}
	return r.WithContext(s.ctx), nil
}

// declaredTrailer returns the valid names in the Trailer field of h, without values, or nil if there are none.
func declaredTrailer(h http.Header) (trailer http.Header) {
	for _, list := range h["Trailer"] {
		for name := range strings.SplitSeq(list, ",") {
			name = http.CanonicalHeaderKey(textproto.TrimString(name))
			if name == "" || !httpguts.ValidTrailerHeader(name) {
				continue
			}
			if trailer == nil {
				trailer = http.Header{}
			}
			trailer[name] = nil
		}
	}
	return trailer
}
