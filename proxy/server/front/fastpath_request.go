package front

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/proxy/format/pathtoken"
)

// A requestParseState tracks the position in an HTTP request up to which net/http has read.
type requestParseState int8

const (
	inLine requestParseState = iota // inside a header line, or at the start
	afterLF
	afterLFCR
	atHeaderEnd  // just after the empty line
	oneByteAhead // after the first byte of the next request
	untracked    // anywhere else; disables the fast path
)

// advance returns the state after b. As in net/http, a bare LF also ends a line.
func (p requestParseState) advance(b []byte) requestParseState {
	for _, x := range b {
		switch {
		case p >= atHeaderEnd:
			return untracked
		case x == '\n' && p != inLine:
			p = atHeaderEnd
		case x == '\n':
			p = afterLF
		case x == '\r' && p == afterLF:
			p = afterLFCR
		default:
			p = inLine
		}
	}
	return p
}

// A fastPathRequest is a parsed GET or HEAD that qualifies for the fast path; see [proxy.FastRequest]. With HTTP/1.1,
// its strings are parts of a copy of the request line, and of one of the header.
type fastPathRequest struct {
	head                    bool
	isHTTP2                 bool
	raw                     bool   // see proxy.FastRequest
	takesPathTokens         bool   // see Config.TakesPathTokens
	pathToken               string // see proxy.Viewer.PathToken
	target                  string // as received, without pathToken
	viewerPath, path, query string
	host                    string
	fields                  string // the header lines
	header                  requestHeader
}

// parse parses the request at the start of b and returns its length, or 0 if it is incomplete, malformed or does not
// qualify for the fast path. It is stricter than net/http, which gets everything rejected here, so that no request can
// be parsed in two ways (RFC 9112 §2.2, §5, §11).
func (r *fastPathRequest) parse(b []byte) (n int) {
	if len(b) < 4 || b[0] != 'G' && b[0] != 'H' {
		return 0
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return 0
	}
	first, rest, _ := bytes.Cut(b[:end+2], []byte("\r\n"))
	if !r.parseRequestLine(string(first)) { // a copy of its own, because a cached object keeps its path
		return 0
	}
	r.fields = string(rest)
	if !r.header.parse(r.fields) || r.header.class == netHTTPRequest || r.header.namesTwoClients() {
		return 0
	}
	if r.takesPathTokens {
		r.removeRefererToken()
	}
	r.host = r.header.get(hostField)
	if r.host == "" || !allInClass(r.host, inHost) {
		return 0
	}
	return end + 4
}

func (r *fastPathRequest) parseRequestLine(line string) bool {
	target, get := strings.CutPrefix(line, "GET ")
	if !get {
		if target, r.head = strings.CutPrefix(line, "HEAD "); !r.head {
			return false
		}
	}
	target, ok := strings.CutSuffix(target, " HTTP/1.1")
	return ok && r.parseTarget(r.cutPathToken(target))
}

// cutPathToken moves the token of a target to r, and returns the rest.
func (r *fastPathRequest) cutPathToken(target string) string {
	if r.takesPathTokens && allInClass(target, inTarget) {
		r.pathToken, target = pathtoken.Cut(target)
	}
	return target
}

// parseTarget accepts only the origin-form (RFC 9112 §3.2.1).
func (r *fastPathRequest) parseTarget(target string) bool {
	if !strings.HasPrefix(target, "/") || !allInClass(target, inTarget) {
		return false
	}
	r.target = target
	var escaped string
	var err error
	escaped, r.query, _ = strings.Cut(target, "?")
	if r.viewerPath, r.path, err = cleanPath(escaped); err != nil || r.hasStrayToken(r.path) {
		return false
	}
	r.raw = (escaped != r.path || !allInClass(escaped, inPath)) &&
		proxy.RawPath(&url.URL{RawPath: escaped}, r.path) != ""
	return true
}

// parse adds header lines, each of which ends in CRLF. It rejects malformed and folded ones.
func (h *requestHeader) parse(lines string) bool {
	for lines != "" {
		colon := spanOfClass(lines, inToken)
		end := colon + spanOfClass(lines[colon:], inValue)
		if colon == 0 || !strings.HasPrefix(lines[colon:], ":") || !strings.HasPrefix(lines[end:], "\r\n") {
			return false
		}
		name, value := lines[:colon], strings.Trim(lines[colon+1:end], " ")
		if field, ok := lookUpHeader(name); ok {
			h.add(field, value)
		} else {
			h.custom.Add(name, value)
		}
		lines = lines[end+2:]
	}
	return true
}

// namesTwoClients reports whether both forwarding headers are present; see Front.alternateAddr.
func (h *requestHeader) namesTwoClients() bool {
	return h.get(forwardedForField) != "" && h.get(forwardedField) != ""
}

func (r *fastPathRequest) method() string {
	if r.head {
		return http.MethodHead
	}
	return http.MethodGet
}

// describe fills in the request for a handler. v is its checked viewer, whose query has no credentials.
func (r *fastPathRequest) describe(p *proxy.FastRequest, v *proxy.Viewer) {
	h := &r.header
	p.Head, p.Raw = r.head, r.raw
	p.Host, p.Path = r.host, r.path
	p.Viewer, p.Query = v, v.Query
	p.AcceptEncoding = h.get(acceptEncodingField)
	p.Origin, p.Referer = h.get(originField), h.get(refererField)
	p.CustomHeaders = uint64(h.custom)
	p.IsHTTP2 = r.isHTTP2
	p.IsExtended = r.isHTTP2 || h.class >= extendedRequest
	p.IfNoneMatch, p.IfModifiedSince = h.get(ifNoneMatchField), h.get(ifModifiedSinceField)
	p.Range, p.CacheControl = h.get(rangeField), h.get(cacheControlField)
}

// A charClassMask is a bit mask of character classes.
type charClassMask uint8

const (
	inToken   charClassMask = 1 << iota // RFC 9110 §5.6.2
	inValue                             // header values, without the tab that RFC 9110 §5.5 allows
	inTarget                            // visible ASCII except "#"
	inHost                              // host names, IP addresses and ports
	inSegment                           // segments of a canonical path, except the dot
	inPath                              // bytes that url.URL does not escape in a path
)

var byteClasses = func() (t [256]charClassMask) {
	add := func(c charClassMask, bytes string) {
		for i := range len(bytes) {
			t[bytes[i]] |= c
		}
	}
	const alnum = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	add(inToken, alnum+"!#$%&'*+-.^_`|~")
	add(inHost, alnum+"-._:[]")
	add(inSegment, alnum+"-_~!$&'()*+,;=:@")
	add(inPath, alnum+"-_~$&+,;=:@./")
	for x := ' '; x < 256; x++ {
		if x != 0x7f {
			t[x] |= inValue
		}
		if x > ' ' && x < 0x7f && x != '#' {
			t[x] |= inTarget
		}
	}
	return t
}()

func allInClass(s string, c charClassMask) bool { return spanOfClass(s, c) == len(s) }

// spanOfClass returns how many bytes at the start of s are in the class.
func spanOfClass(s string, c charClassMask) int {
	for i := range len(s) {
		if byteClasses[s[i]]&c == 0 {
			return i
		}
	}
	return len(s)
}
