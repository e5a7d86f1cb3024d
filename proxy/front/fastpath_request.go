package front

import (
	"bytes"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
)

// A place is where in a request something ends.
type parseState int8

const (
	inLine       parseState = iota // of the header block; the beginning, too
	afterLF                        // behind a line feed
	afterLFCR                      // behind that and a carriage return
	atHeaderEnd                    // behind the empty line
	oneByteAhead                   // behind the first byte of the next request
	untracked                      // somewhere else
)

// after is where b ends if it comes next: lines end as for net/http, which wants
// no carriage return.
func (p parseState) advance(b []byte) parseState {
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

// A plainRequest is what a plain GET or HEAD says (see proxy.Plain). Its strings
// share one copy of the header block.
type fastRequest struct {
	head                    bool
	target                  string // as it came
	viewerPath, path, query string
	raw                     bool // see proxy.Plain
	host                    string
	hosts                   int
	headers                 [len(viewerHeaders)]headerValue
}

// keptFields say something about the viewer. More than one of a kind, or two that
// say who they are, only net/http can make sense of.
var viewerHeaders = [...]string{"Authorization", "Cookie", "User-Agent", xForwardedFor, forwarded}

type headerValue struct {
	value string
	count int
}

// notPlain are the fields that want more than a plain answer, or that only
// net/http can make sense of; besides all that begin as one of notPlainPrefixes.
var (
	slowPathHeaders = []string{"Range", "Cache-Control", "Pragma", "Upgrade", "Expect", "Content-Length", "Transfer-Encoding",
		"TE", "Trailer", "Via", "Max-Forwards", "Http2-Settings"}
	slowPathPrefixes = []string{"If-", "Proxy-", "Weir-"}
)

// readPlain reads the request that b begins with, and returns its length; 0 if
// it is not plain, not all there, or wrong in any way. It is stricter than
// net/http, which gets whatever is refused here, so that nothing is ever read in
// two ways (RFC 9112 §2.2, §5, §11).
func parseFastRequest(b []byte) (r fastRequest, n int) {
	if len(b) < 4 || b[0] != 'G' && b[0] != 'H' {
		return r, 0
	}
	end := bytes.Index(b, []byte("\r\n\r\n"))
	if end < 0 {
		return r, 0
	}
	line, headers, _ := strings.Cut(string(b[:end+2]), "\r\n")
	if !r.parseRequestLine(line) {
		return r, 0
	}
	for headers != "" {
		line, headers, _ = strings.Cut(headers, "\r\n")
		if !r.parseHeader(line) {
			return r, 0
		}
	}
	if r.hosts != 1 || slices.ContainsFunc(r.headers[:], headerValue.isRepeated) || r.get(xForwardedFor) != "" && r.get(forwarded) != "" {
		return r, 0
	}
	return r, end + 4
}

func (f headerValue) isRepeated() bool { return f.count > 1 }

// requestLine takes the origin-form only (RFC 9112 §3.2.1).
func (r *fastRequest) parseRequestLine(line string) bool {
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
	r.raw = (escaped != r.path || !allInClass(escaped, inPath)) && proxy.RawPath(&url.URL{RawPath: escaped}, r.path) != ""
	return true
}

// field takes a line that is neither folded nor of a field that is notPlain.
func (r *fastRequest) parseHeader(line string) bool {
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
	}
	for i, kept := range viewerHeaders {
		if equalFold(name, kept) {
			r.headers[i] = headerValue{value, r.headers[i].count + 1}
			return true
		}
	}
	return !isSlowPathHeader(name)
}

func isSlowPathHeader(name string) bool {
	for _, p := range slowPathPrefixes {
		if len(name) > len(p) && equalFold(name[:len(p)], p) {
			return true
		}
	}
	for _, n := range slowPathHeaders {
		if equalFold(name, n) {
			return true
		}
	}
	return false
}

// equal ignores case. Nearly all names differ in length.
func equalFold(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

// get returns a field that says something about the viewer, as
// http.Header.Get does.
func (r *fastRequest) get(name string) string {
	i := slices.Index(viewerHeaders[:], name)
	if i < 0 {
		panic("BUG: " + name + " is not kept")
	}
	return r.headers[i].value
}

// A question is all that is allocated for a quick answer, besides the copy of
// the header block.
type hitQuery struct {
	plain  proxy.FastRequest
	viewer proxy.Viewer
}

func (r *fastRequest) newHitQuery(remote netip.AddrPort) *hitQuery {
	method := "GET"
	if r.head {
		method = "HEAD"
	}
	q := &hitQuery{viewer: newHTTPViewer(remote, method, r.target, r.viewerPath, r.query, r.get)}
	q.plain = proxy.FastRequest{Head: r.head, Raw: r.raw, Host: r.host, Path: r.path, Query: r.query, Viewer: &q.viewer}
	return q
}

// A class is a set of bytes.
type byteClass uint8

const (
	inToken   byteClass = 1 << iota // RFC 9110 §5.6.2
	inValue                         // of a field; without the tab that RFC 9110 §5.5 allows
	inTarget                        // what can be seen in ASCII, but for "#"
	inHost                          // what names and addresses are made of, and a port
	inSegment                       // of a path that needs no cleaning, but for the dot
	inPath                          // what url.URL does not escape in a path
)

var byteClasses = func() (t [256]byteClass) {
	add := func(c byteClass, bytes string) {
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

func allInClass(s string, c byteClass) bool {
	for i := range len(s) {
		if byteClasses[s[i]]&c == 0 {
			return false
		}
	}
	return true
}
