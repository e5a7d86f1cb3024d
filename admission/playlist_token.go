package admission

import (
	"bytes"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
)

// carry returns a playlist (RFC 8216) in which every URI that is the edge's own
// has the token of who asked for the playlist, as the parameter of the given
// name: players resolve URIs against the playlist's without its query. URIs that
// name a host are left alone, whoever that is shall not have the token.
func addTokenToHLS(playlist []byte, name, token string) []byte {
	var b bytes.Buffer
	b.Grow(len(playlist) + len(playlist)/2)
	for line := range bytes.Lines(playlist) {
		text := strings.TrimRight(string(line), "\r\n")
		b.WriteString(addTokenToLine(text, name, token))
		b.Write(line[len(text):])
	}
	return b.Bytes()
}

func addTokenToLine(line, name, token string) string {
	switch {
	case line == "":
		return line
	case line[0] != '#':
		return withToken(line, name, token)
	case !strings.HasPrefix(line, "#EXT"):
		return line
	}
	begin := attributeIndex(line, "URI")
	if begin < 0 {
		return line
	}
	length := strings.IndexByte(line[begin:], '"')
	if length < 0 {
		return line
	}
	return line[:begin] + withToken(line[begin:begin+length], name, token) + line[begin+length:]
}

// attribute is where the quoted value of an attribute begins; -1 if there is none
// of that name (RFC 8216 §4.2).
func attributeIndex(line, name string) int {
	quoted := false
	for i := range len(line) {
		switch {
		case line[i] == '"':
			quoted = !quoted
		case quoted || line[i] != ':' && line[i] != ',':
		case strings.HasPrefix(strings.TrimLeft(line[i+1:], " "), name+`="`):
			return i + 1 + strings.Index(line[i+1:], `"`) + 1
		}
	}
	return -1
}

// withToken leaves alone what has a scheme or a host, or the parameter already.
func withToken(uri, name, token string) string {
	if uri == "" || strings.HasPrefix(uri, "//") || strings.Contains(uri, "{$") || strings.ContainsFunc(uri, isUnsafeInURI) || hasScheme(uri) {
		return uri
	}
	base, fragment, _ := strings.Cut(uri, "#")
	if fragment != "" {
		fragment = "#" + fragment
	}
	_, query, has := strings.Cut(base, "?")
	sep := "?"
	if has {
		sep = "&"
	}
	for p := range strings.SplitSeq(query, "&") {
		if strings.HasPrefix(p, name+"=") {
			return uri
		}
	}
	return base + sep + name + "=" + url.QueryEscape(token) + fragment
}

// hasScheme is RFC 3986 §3.1, and generous: a colon before anything that ends a
// first segment.
func hasScheme(uri string) bool {
	i := strings.IndexAny(uri, ":/?#")
	return i >= 0 && uri[i] == ':'
}

// odd are characters that some players take for a slash, or leave out, and then
// find a host.
func isUnsafeInURI(r rune) bool { return r <= ' ' || r == '\\' }

// carryMPD is carry for a manifest of DASH (ISO/IEC 23009-1 §5.3.9). One that may resolve its URIs against another host is left
// alone as a whole.
func addTokenToMPD(manifest []byte, name, token string) []byte {
	text := string(manifest)
	for _, elsewhere := range []string{"BaseURL", "xml:base", "<!DOCTYPE"} {
		if strings.Contains(text, elsewhere) {
			return manifest
		}
	}
	return []byte(mpdURI.ReplaceAllStringFunc(text, func(attribute string) string {
		begin := strings.IndexAny(attribute, `"'`) + 1
		uri := html.UnescapeString(attribute[begin : len(attribute)-1])
		return attribute[:begin] + html.EscapeString(withToken(uri, name, token)) + attribute[len(attribute)-1:]
	}))
}

// mpdURI is an attribute that names files.
var mpdURI = regexp.MustCompile(`\s(?:media|initialization|sourceURL|index)\s*=\s*(?:"[^"]*"|'[^']*')`)

// maxCarried is how long a playlist may be, in bytes, whose URIs are given a token:
// it is held until it is whole.
const maxRewriteSize = 1 << 20

// carries returns the token that the URIs of a playlist are to have, "" for none:
// the viewer came with it in the playlist's own URL.
func (w *middleware) playlistToken(v *proxy.Viewer, path string) string {
	if w.tokenParam == "" || !strings.HasSuffix(strings.ToLower(path), ".m3u8") && !isMPD(path) {
		return ""
	}
	g, ok := v.Grant.(*credentials.Grant)
	if _, query, _ := strings.Cut(v.Target, "?"); !ok || g == nil || g.Token == "" {
		return ""
	} else if shown, _ := credentials.TokenFromQuery(query, w.tokenParams, false); shown != g.Token {
		return ""
	}
	return g.Token
}

func isMPD(path string) bool { return strings.HasSuffix(strings.ToLower(path), ".mpd") }

// serveCarried has the playlist answered in full and in the clear, and hands it on
// with the token.
func (w *middleware) serveWithToken(rw http.ResponseWriter, r *http.Request, token string) {
	r = r.Clone(r.Context())
	for _, name := range []string{"Accept-Encoding", "Range", "If-Range"} {
		r.Header.Del(name)
	}
	c := &tokenRewriter{ResponseWriter: rw, name: w.tokenParam, token: token, head: r.Method == http.MethodHead, rewrite: addTokenToHLS}
	if isMPD(r.URL.Path) {
		c.rewrite, c.passOversized = addTokenToMPD, true
	}
	w.serve(c, r)
	c.finish()
}

// A carrier holds a playlist until it is whole. Anything else passes.
type tokenRewriter struct {
	http.ResponseWriter
	name, token   string
	rewrite       func(text []byte, name, token string) []byte
	passOversized bool // one that is too long passes as it is
	head          bool

	wroteHeader, buffering bool
	buf                    []byte
}

// Unwrap is for http.ResponseController.
func (c *tokenRewriter) Unwrap() http.ResponseWriter { return c.ResponseWriter }

// WriteHeader implements http.ResponseWriter. What is said of the body as the
// origin has it is not true of this one.
func (c *tokenRewriter) WriteHeader(code int) {
	if code < http.StatusOK || c.wroteHeader {
		c.ResponseWriter.WriteHeader(code)
		return
	}
	c.wroteHeader = true
	h := c.Header()
	length, err := strconv.ParseInt(h.Get("Content-Length"), 10, 64)
	c.buffering = code == http.StatusOK && h.Get("Content-Encoding") == "" && (err != nil || length <= maxRewriteSize)
	if !c.buffering {
		c.ResponseWriter.WriteHeader(code)
		return
	}
	for _, name := range []string{"Content-Length", "Accept-Ranges", "Etag", "Last-Modified", "Content-Md5", "Repr-Digest", "Content-Digest"} {
		h.Del(name)
	}
	markPrivate(h)
	if c.head {
		c.ResponseWriter.WriteHeader(code)
	}
}

// Write implements io.Writer.
func (c *tokenRewriter) Write(b []byte) (int, error) {
	if !c.wroteHeader {
		c.WriteHeader(http.StatusOK)
	}
	switch {
	case !c.buffering:
		return c.ResponseWriter.Write(b)
	case len(c.buf)+len(b) > maxRewriteSize && c.passOversized && !c.head:
		c.buffering = false
		c.ResponseWriter.WriteHeader(http.StatusOK)
		if _, err := c.ResponseWriter.Write(c.buf); err != nil {
			return 0, err
		}
		return c.ResponseWriter.Write(b)
	case len(c.buf)+len(b) > maxRewriteSize:
		return 0, http.ErrContentLength // it had said less, or nothing: the viewer sees that it breaks off
	}
	c.buf = append(c.buf, b...)
	return len(b), nil
}

// FlushError implements what http.ResponseController looks for.
func (c *tokenRewriter) FlushError() error {
	if c.buffering {
		return nil
	}
	return http.NewResponseController(c.ResponseWriter).Flush()
}

func (c *tokenRewriter) finish() {
	if !c.buffering || c.head {
		return
	}
	text := c.rewrite(c.buf, c.name, c.token)
	c.Header().Set("Content-Length", strconv.Itoa(len(text)))
	c.ResponseWriter.WriteHeader(http.StatusOK)
	c.ResponseWriter.Write(text) //nolint:errcheck // the viewer has gone
}
