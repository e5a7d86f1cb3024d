package admission

import (
	"net/http"
	"strconv"
	"strings"

	"weir/admission/credentials"
	"weir/proxy"
)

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
