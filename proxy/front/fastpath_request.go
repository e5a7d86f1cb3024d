package front

import (
	"bytes"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/httprule"
	"weir/proxy/outcome"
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

// A fastPathRequest is a parsed GET or HEAD that qualifies for the fast path; see [proxy.FastRequest]. Its strings are
// parts of a copy of the request line, and of one of the header.
type fastPathRequest struct {
	head                    bool
	target                  string // as received
	viewerPath, path, query string
	raw                     bool // see proxy.FastRequest
	host                    string
	hosts                   int
	fields                  string // the header lines
	needsHandler            bool   // a header keeps it from being a hit
	isExtended              bool   // it has one of extendedHeaders
	headers                 [len(keptHeaders)]headerValueCount
	extended                [len(extendedHeaders)]string
}

// extendedHeaders lists the request headers with which only a [proxy.ExtendedFastHandler] can serve a hit.
var extendedHeaders = [...]string{"If-None-Match", "If-Modified-Since", "Range", "Cache-Control", "Via", "TE"}

// keptHeaders lists the request headers whose values the fast path stores, because they identify the viewer, select
// the response or are logged. A request that repeats one, or has both Forwarded and X-Forwarded-For, goes to net/http.
var keptHeaders = [...]string{
	"Accept-Encoding", "Authorization", "Cookie", "Origin", "User-Agent", xForwardedFor, forwarded,
	xForwardedProto, xForwardedHost, xForwardedPrefix,
	"Referer", outcome.IDHeader, outcome.CMCDSessionHeader, outcome.CMCDStatusHeader,
}

// headerValueCount holds a request header's value and its number of occurrences.
type headerValueCount struct {
	value string
	count int
}

// A headerNames lists header names. One that ends in a hyphen is a prefix.
type headerNames []string

var (
	// netHTTPHeaders send a request to net/http.
	netHTTPHeaders = headerNames{"Upgrade", "Expect", "Content-Length", "Transfer-Encoding", "Trailer", "Pragma",
		"Http2-Settings", tunnelCookieHeader, "Proxy-", "Weir-"}
	// handlerHeaders, except for extendedHeaders, send a request to ServeHTTP.
	handlerHeaders = headerNames{"Max-Forwards", "If-"}
)

func (names headerNames) has(name string) bool {
	for _, n := range names {
		if equalFold(name, n) || n[len(n)-1] == '-' && len(name) > len(n) && equalFold(name[:len(n)], n) {
			return true
		}
	}
	return false
}

// parseFastRequest parses the request at the start of b and returns its length, or 0 if it is incomplete, malformed or
// does not qualify for the fast path. It is stricter than net/http, which gets everything rejected here, so that no
// request can be parsed in two ways (RFC 9112 §2.2, §5, §11).
func parseFastRequest(b []byte) (r fastPathRequest, n int) {
	if len(b) < 4 || b[0] != 'G' && b[0] != 'H' {
		return r, 0
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return r, 0
	}
	first, rest, _ := bytes.Cut(b[:end+2], []byte("\r\n"))
	line, headers := string(first), string(rest) // two copies, because a cached object keeps its path
	if !r.parseRequestLine(line) {
		return r, 0
	}
	for r.fields = headers; headers != ""; {
		line, headers, _ = strings.Cut(headers, "\r\n")
		if !r.parseHeader(line) {
			return r, 0
		}
	}
	if r.hosts != 1 || slices.ContainsFunc(r.headers[:], headerValueCount.isRepeated) ||
		r.get(xForwardedFor) != "" && r.get(forwarded) != "" {
		return r, 0
	}
	return r, end + 4
}

func (h headerValueCount) isRepeated() bool { return h.count > 1 }

// parseRequestLine accepts only the origin-form (RFC 9112 §3.2.1).
func (r *fastPathRequest) parseRequestLine(line string) bool {
	target, get := strings.CutPrefix(line, "GET ")
	if !get {
		if target, r.head = strings.CutPrefix(line, "HEAD "); !r.head {
			return false
		}
	}
	target, ok := strings.CutSuffix(target, " HTTP/1.1")
	if !ok || !strings.HasPrefix(target, "/") || !allInClass(target, inTarget) {
		return false
	}
	r.target = target
	var escaped string
	var err error
	escaped, r.query, _ = strings.Cut(target, "?")
	if r.viewerPath, r.path, err = cleanPath(escaped); err != nil {
		return false
	}
	r.raw = (escaped != r.path || !allInClass(escaped, inPath)) &&
		proxy.RawPath(&url.URL{RawPath: escaped}, r.path) != ""
	return true
}

// parseHeader parses a header line. It rejects folded lines and headers that need net/http.
func (r *fastPathRequest) parseHeader(line string) bool {
	i := strings.IndexByte(line, ':')
	if i <= 0 || !allInClass(line[:i], inToken) || !allInClass(line[i:], inValue) {
		return false
	}
	name, value := line[:i], strings.Trim(line[i+1:], " ")
	switch {
	case equalFold(name, "Host"):
		r.host = value
		r.hosts++
		return value != "" && allInClass(value, inHost)
	case equalFold(name, "Connection"):
		return equalFold(value, "keep-alive")
	case equalFold(name, "TE") && !equalFold(value, "trailers"):
		return false
	case equalFold(name, "Via") && strings.Contains(value, "weir-"): // a lower tier, or a loop
		r.needsHandler = true
	}
	for i, cached := range keptHeaders {
		if equalFold(name, cached) {
			r.headers[i] = headerValueCount{value, r.headers[i].count + 1}
			return true
		}
	}
	for i, extended := range extendedHeaders {
		if equalFold(name, extended) {
			r.setExtended(i, value)
			return true
		}
	}
	r.needsHandler = r.needsHandler || handlerHeaders.has(name)
	return !netHTTPHeaders.has(name)
}

// setExtended stores the value of extendedHeaders[i]. A FastRequest cannot express an empty or a repeated header.
func (r *fastPathRequest) setExtended(i int, value string) {
	if value == "" || r.extended[i] != "" {
		r.needsHandler = true
	}
	r.isExtended = true
	r.extended[i] = value
}

// getExtended returns the value of one of extendedHeaders.
func (r *fastPathRequest) getExtended(name string) string {
	return r.extended[slices.Index(extendedHeaders[:], name)]
}

// equalFold is [strings.EqualFold] with a shortcut: nearly all header names differ in length.
func equalFold(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

// get returns the value of one of keptHeaders, like [http.Header.Get].
func (r *fastPathRequest) get(name string) string {
	i := slices.Index(keptHeaders[:], name)
	if i < 0 {
		panic("BUG: " + name + " is not kept")
	}
	return r.headers[i].value
}

// A fastPathArgs holds the request and the viewer for FastHandler.Hit, so that both take one allocation. A hit's only
// other allocations are the copies of the request's text.
type fastPathArgs struct {
	request proxy.FastRequest
	viewer  proxy.Viewer
}

func (r *fastPathRequest) method() string {
	if r.head {
		return http.MethodHead
	}
	return http.MethodGet
}

func (r *fastPathRequest) newHitQuery(remote netip.AddrPort) *fastPathArgs {
	q := &fastPathArgs{viewer: newHTTPViewer(remote, r.method(), r.target, r.viewerPath, r.query, r.get)}
	q.viewer.Host = r.host
	q.request = proxy.FastRequest{
		Head: r.head, Raw: r.raw, Host: r.host, Path: r.path, Query: r.query, Viewer: &q.viewer,
		AcceptEncoding: r.get("Accept-Encoding"), Origin: r.get("Origin"), Referer: r.get("Referer"),
		IsExtended: r.isExtended, Range: r.getExtended("Range"), CacheControl: r.getExtended("Cache-Control"),
		IfNoneMatch: r.getExtended("If-None-Match"), IfModifiedSince: r.getExtended("If-Modified-Since"),
	}
	return q
}

// dropHeaders is [httprule.Chain.DropHeaders] for the headers that select the form of a hit.
func dropHeaders(rules httprule.Chain, r *proxy.FastRequest) {
	drop := func(name string, value *string) {
		if rules.Drops(name) {
			*value = ""
		}
	}
	drop("Accept-Encoding", &r.AcceptEncoding)
	drop("Cache-Control", &r.CacheControl)
	drop("If-Modified-Since", &r.IfModifiedSince)
	drop("If-None-Match", &r.IfNoneMatch)
	drop("Origin", &r.Origin)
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

func allInClass(s string, c charClassMask) bool {
	for i := range len(s) {
		if byteClasses[s[i]]&c == 0 {
			return false
		}
	}
	return true
}
