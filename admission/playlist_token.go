package admission

import (
	"bufio"
	"bytes"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/net/http/httpguts"

	"weir/admission/credentials"
	"weir/admission/internal/deflate"
	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/manifesturi"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

// addToken adds the query parameter name=token to those URIs of a playlist or MPD that need it for v. Those of other
// hosts never do, so that the token does not leak.
func addToken(text []byte, isMPD bool, v tokenAudience, name, token string) []byte {
	escaped := url.QueryEscape(token)
	return replaceURIs(text, isMPD, func(uri string, n tokenNeed) string {
		if !n.isFor(v) {
			return uri
		}
		return withParameter(uri, name, escaped)
	})
}

// withParameter appends name=value to the query of uri, unless it already has the parameter.
func withParameter(uri, name, value string) string {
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
	return base + sep + name + "=" + value + fragment
}

// How many bytes of a response are buffered in order to add a token to its URIs. A longer HLS playlist is rewritten in
// pieces. An MPD cannot be, since a BaseURL also applies to the templates before it.
const maxHLSBuffer, maxMPDBuffer = 1 << 20, manifest.MaxSize

// playlistToken returns the token to add to the URIs of the requested playlist, or "". A token is added only if it came
// in the playlist's own URL, and no cookie can be relied on to carry it.
func (m *middleware) playlistToken(v *proxy.Viewer, path string) string {
	if m.tokenParam == "" {
		return ""
	}
	g, ok := v.Grant.(*credentials.Grant)
	if !ok || g == nil || g.Token == "" {
		return ""
	}
	if m.reliesOnCookie(v, g) && !mayBeTVPlaylist(path) {
		return ""
	}
	if !strings.HasSuffix(strings.ToLower(path), ".m3u8") && !isMPD(path) {
		return ""
	}
	if v.PathToken == "" && !hasInQuery(v, m.tokenParams, g.Token) {
		return ""
	}
	return g.Token
}

// hasInQuery reports whether the query of v has the token under one of the names.
func hasInQuery(v *proxy.Viewer, names []string, token string) bool {
	_, query, _ := strings.Cut(v.Target, "?")
	shown, _ := credentials.TokenFromQuery(query, names, false)
	return shown == token
}

// isMPD reports whether path is that of an MPD or of a patch for one.
func isMPD(path string) bool {
	return strings.HasSuffix(strings.ToLower(path), ".mpd") || manifesturi.IsPatch(path, "")
}

// manifestBuffers holds the *[]byte for a manifest before it is compressed, with or without its tokens.
var manifestBuffers = sync.Pool{New: func() any { return new([]byte) }}

// serveWithToken requests the playlist whole from the next handler, and adds the token to its URIs. It has it
// uncompressed, unless it may need no change.
func (m *middleware) serveWithToken(rw http.ResponseWriter, r *http.Request, plan *responsePlan) {
	acceptsGzip := manifest.AcceptsGzip(strings.Join(r.Header["Accept-Encoding"], ",")) && !m.hasNoTransformRule(r)
	r = r.Clone(r.Context())
	for _, name := range []string{"Accept-Encoding", "Range", "If-Range"} {
		r.Header.Del(name)
	}
	buf := manifestBuffers.Get().(*[]byte)
	c := &playlistTokenInjector{
		ResponseWriter: rw, head: r.Method == http.MethodHead, acceptsGzip: acceptsGzip,
		tokenRewriter: m.newTokenRewriter(proxy.ViewerFrom(r.Context()), r.URL.Path, plan.token), buf: (*buf)[:0],
	}
	if acceptsGzip && c.mayKeep() {
		r.Header.Set("Accept-Encoding", "gzip")
	}
	m.serve(c, r, plan)
	c.finish()
	*buf = c.buf
	manifestBuffers.Put(buf)
}

// hasNoTransformRule reports whether the front will add no-transform to the response.
func (m *middleware) hasNoTransformRule(r *http.Request) bool {
	if m.rules == nil {
		return false
	}
	rules, added := m.rules().AppendMatches(nil, r.URL.Path), http.Header{}
	httprule.Editor{Rules: rules, Viewer: proxy.ViewerFrom(r.Context())}.Edit(http.StatusOK, added)
	return cachecontrol.Has(added, "no-transform")
}

// maxFastRewrite is the size in bytes of the longest playlist that gets a token on the fast path, which holds the whole
// result until it is sent. Only longer ones are compressed, since that is done for each viewer.
const maxFastRewrite = 16 << 10

// hitWithToken is serveWithToken for the fast path.
func (m *middleware) hitWithToken(p *proxy.FastRequest, token string) *proxy.FastResponse {
	if p.Head || len(token) > maxCookie {
		return nil
	}
	r, _ := tokenResponses.Get().(*tokenResponse)
	if r == nil {
		r = &tokenResponse{}
		r.Done, r.await = r.done, r.wait
	}
	r.request = *p
	r.request.Range, r.request.IsExtended = "", true
	r.rewriter = m.newTokenRewriter(p.Viewer, p.Path, token)
	if !r.rewriter.mayKeep() {
		r.request.AcceptEncoding, r.request.RewriteLimit = "", maxFastRewrite
	}
	h := m.hitManifest(&r.request)
	r.request = proxy.FastRequest{}
	if h == nil {
		r.rewriter = tokenRewriter{}
		tokenResponses.Put(r)
		return nil
	}
	r.original, r.WriteTimeout = h, h.WriteTimeout
	if h.Wait != nil {
		r.Wait = r.await
	} else {
		r.rewrite()
	}
	return &r.FastResponse
}

// joined returns the bytes of body, and copies them only if there are several buffers.
func joined(body [][]byte) []byte {
	if len(body) == 1 {
		return body[0]
	}
	return bytes.Join(body, nil)
}

// A tokenResponse is a response of the next handler with a token in its body. It is pooled, since new memory is not in
// the CPU's caches.
type tokenResponse struct {
	proxy.FastResponse
	request  proxy.FastRequest // for the next handler
	original *proxy.FastResponse
	rewriter tokenRewriter
	await    func(context.Context) // r.wait, bound once
	body     [1][]byte
	text     []byte
}

var tokenResponses sync.Pool // of *tokenResponse

// wait implements FastResponse.Wait.
func (r *tokenResponse) wait(ctx context.Context) {
	r.original.Wait(ctx)
	r.Deferred = r.original.Deferred
	if r.Deferred == nil && ctx.Err() == nil {
		r.rewrite()
	}
}

// rewrite sets the header and the body from the original ones.
func (r *tokenResponse) rewrite() {
	h := r.original
	r.Header, r.Body = h.Header, h.Body
	r.Refusal = h.Refusal
	header := proxy.EncodedHeader(h.Header)
	coding := string(header.Get("Content-Encoding"))
	if header.Status() != http.StatusOK || r.rewriter.canKeep(h.Body, coding) {
		r.ZeroCopy, r.IsShared = h.ZeroCopy, h.IsShared
		return
	}
	text, ok := manifest.Decode(joined(h.Body), coding)
	if !ok {
		return
	}
	r.text = r.rewriter.appendTo(r.text[:0], text)
	if manifest.IsGzip(coding) {
		r.text = new(deflate.Stream).Append(nil, r.text, true)
	}
	r.Header, r.Body = rewrittenHeader(h.Header, len(r.text)), append(r.body[:0], r.text)
}

// done implements FastResponse.Done.
func (r *tokenResponse) done(n int64) {
	if r.Header != nil {
		r.original.Header = r.Header // its buffer, which may have grown
	}
	r.original.Done(n)
	r.FastResponse = proxy.FastResponse{Done: r.Done}
	r.original, r.rewriter = nil, tokenRewriter{}
	tokenResponses.Put(r)
}

// bodyHeaders describe the bytes of a body, and are removed when it is rewritten.
var bodyHeaders = []string{
	"Content-Length", "Accept-Ranges", "Etag", "Last-Modified", "Content-Md5", "Repr-Digest", "Content-Digest",
}

// rewrittenHeader overwrites the header of a FastResponse with that for a body of the given size that has a token.
func rewrittenHeader(h proxy.EncodedHeader, size int) []byte {
	h = h.DeleteFunc(func(name []byte) bool { return slices.Contains(bodyHeaders, string(name)) })
	h = h.Add("Content-Length", strconv.AppendInt(make([]byte, 0, 20), int64(size), 10))
	return cachecontrol.MarkPrivateEncoded(h)
}

// A tokenRewriter adds a viewer's token to the URIs of the playlist or MPD at path.
type tokenRewriter struct {
	templates   *templateCache
	token, path string
	viewer      tokenAudience
	isMPD       bool
}

func (m *middleware) newTokenRewriter(v *proxy.Viewer, path, token string) tokenRewriter {
	viewer := tokenAudience{v, m.reliesOnCookie(v, v.Grant.(*credentials.Grant))}
	return tokenRewriter{templates: m.templates, token: token, path: path, viewer: viewer, isMPD: isMPD(path)}
}

// mayKeep reports whether the path or a cookie carries the token to most URIs, so that a manifest may need no change.
func (t tokenRewriter) mayKeep() bool { return t.viewer.PathToken != "" || t.viewer.hasCookie }

// canKeep reports whether a whole manifest with the given content coding needs no change.
func (t tokenRewriter) canKeep(body [][]byte, coding string) bool {
	isLost := func(n tokenNeed) bool { return n.isFor(t.viewer) }
	return t.mayKeep() && !slices.ContainsFunc(t.templates.needsOf(body, coding, t.isMPD), isLost)
}

// appendTo appends text to b, with the token in its URIs.
func (t tokenRewriter) appendTo(b, text []byte) []byte {
	token, grant := t.token, t.viewer.Grant.(*credentials.Grant)
	if t.isMPD {
		token = grant.TokenForMPD(t.path, text)
	} else if grant.IsForManifest() { // each URI may need another token
		return append(b, replaceURIs(text, false, func(uri string, n tokenNeed) string {
			if !n.isFor(t.viewer) {
				return uri
			}
			return withParameter(uri, t.templates.name, url.QueryEscape(grant.TokenFor(t.path, uri)))
		})...)
	}
	var clock []byte
	if t.isMPD {
		text, clock = cutClock(text)
	}
	return append(t.templates.appendWithToken(b, text, t.isMPD, t.viewer, token), clock...)
}

// mpdClock matches the end of an MPD that states the time of the request, as Weir's own do (ISO/IEC 23009-1 §5.8.5.7).
var mpdClock = regexp.MustCompile(`^<UTCTiming schemeIdUri="[\w:]+" value="[\dTZ:.+-]+"/>\s*</MPD>\s*$`)

// cutClock cuts off an mpdClock, which has no URI, so that the rest is the same for all viewers.
func cutClock(mpd []byte) (rest, clock []byte) {
	const maxClockSize = 256
	tail := mpd[max(0, len(mpd)-maxClockSize):]
	if i := bytes.LastIndex(tail, []byte("<UTCTiming")); i >= 0 && mpdClock.Match(tail[i:]) {
		clock = tail[i:]
	}
	return mpd[:len(mpd)-len(clock)], clock
}

// A playlistTokenInjector is an http.ResponseWriter that buffers a playlist and adds a token to its URIs. Error
// responses and bodies that cannot be decoded pass through.
type playlistTokenInjector struct {
	http.ResponseWriter
	tokenRewriter
	head, acceptsGzip bool

	wroteHeader, buffering bool
	coding                 string // an origin may compress the body unasked, as a bucket does that stores it so
	hasSpilled             bool   // the header and a part of the body have been sent
	buf                    []byte
	gzip                   *deflate.Stream // nil unless the result is compressed
}

// Unwrap lets http.ResponseController reach the underlying writer.
func (i *playlistTokenInjector) Unwrap() http.ResponseWriter { return i.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (i *playlistTokenInjector) WriteHeader(code int) {
	if code < http.StatusOK || i.wroteHeader {
		i.ResponseWriter.WriteHeader(code)
		return
	}
	i.wroteHeader = true
	h := i.Header()
	i.coding = h.Get("Content-Encoding")
	i.buffering = code == http.StatusOK && manifest.CanDecode(i.coding)
	if !i.buffering {
		i.ResponseWriter.WriteHeader(code)
		return
	}
	if !i.mayKeep() {
		i.markRewritten()
	}
	if i.head {
		i.ResponseWriter.WriteHeader(code)
	}
}

// markRewritten removes the validators and the length of the original body.
func (i *playlistTokenInjector) markRewritten() {
	h := i.Header()
	for _, name := range bodyHeaders {
		h.Del(name)
	}
	cachecontrol.MarkPrivate(h) // the body has the token
}

// Write implements io.Writer.
func (i *playlistTokenInjector) Write(b []byte) (int, error) {
	if !i.wroteHeader {
		i.WriteHeader(http.StatusOK)
	}
	needsWhole := i.isMPD || manifest.IsGzip(i.coding)
	if i.buffering && needsWhole && len(i.buf)+len(b) > i.bufferLimit(maxMPDBuffer) {
		i.buffering = false
		i.Header().Add("Weir-Warning", "the MPD is too long to add the token to its URLs")
		if _, err := i.ResponseWriter.Write(i.takeBuffer()); err != nil {
			return 0, err
		}
	}
	if !i.buffering {
		return i.ResponseWriter.Write(b)
	}
	limit := i.bufferLimit(maxHLSBuffer)
	for piece := range slices.Chunk(b, limit/16) {
		if !needsWhole && len(i.buf)+len(piece) > limit {
			if err := i.spill(); err != nil {
				return 0, err
			}
		}
		i.buf = append(i.buf, piece...)
	}
	return len(b), nil
}

// takeBuffer returns i.buf for writing, and keeps it out of the pool: HTTP/2 may still read it after a failed write.
func (i *playlistTokenInjector) takeBuffer() (b []byte) {
	b, i.buf = i.buf, nil
	return b
}

// bufferLimit lowers the size of the buffer for a long token, which the output repeats for every URI.
func (i *playlistTokenInjector) bufferLimit(size int) int {
	if len(i.token) > maxCookie {
		return size / 64
	}
	return size
}

// spill sends the complete lines of the buffered HLS playlist.
func (i *playlistTokenInjector) spill() error {
	n := bytes.LastIndexByte(i.buf, '\n') + 1
	if n == 0 {
		return bufio.ErrTooLong // the response is aborted
	}
	_, err := i.ResponseWriter.Write(i.encode(i.buf[:n], false))
	i.buf, i.hasSpilled = slices.Delete(i.buf, 0, n), true
	return err
}

// encode returns the bytes to send for the next piece of the manifest.
func (i *playlistTokenInjector) encode(piece []byte, isLast bool) []byte {
	if !i.hasSpilled {
		i.markRewritten()
		i.chooseCoding(!isLast || len(piece) > maxFastRewrite)
	}
	if i.gzip == nil {
		return i.appendTo(nil, piece)
	}
	text := manifestBuffers.Get().(*[]byte)
	defer manifestBuffers.Put(text)
	*text = i.appendTo((*text)[:0], piece)
	return i.gzip.Append(make([]byte, 0, len(piece)/8), *text, isLast)
}

// chooseCoding decides whether to compress the result, and sets the headers for that.
func (i *playlistTokenInjector) chooseCoding(isLong bool) {
	h := i.Header()
	h.Del("Content-Encoding")
	if !isLong || cachecontrol.Has(h, "no-transform") {
		return
	}
	if !httpguts.HeaderValuesContainsToken(h["Vary"], "Accept-Encoding") {
		h["Vary"] = append(slices.Clip(h["Vary"]), "Accept-Encoding") // a cached object may share the slice
	}
	if i.acceptsGzip {
		h.Set("Content-Encoding", "gzip")
		i.gzip = new(deflate.Stream)
	}
}

// FlushError flushes the response unless it is being buffered. http.ResponseController calls it.
func (i *playlistTokenInjector) FlushError() error {
	if i.buffering {
		return nil
	}
	return http.NewResponseController(i.ResponseWriter).Flush()
}

func (i *playlistTokenInjector) finish() {
	if !i.buffering || i.head {
		return
	}
	if !i.hasSpilled && i.canKeep([][]byte{i.buf}, i.coding) {
		i.writeKept()
		return
	}
	limit := maxHLSBuffer
	if i.isMPD || i.mayKeep() {
		limit = maxMPDBuffer
	}
	text, ok := manifest.DecodeUpTo(i.buf, i.coding, i.bufferLimit(limit))
	if ok {
		text = i.encode(text, true)
	} else {
		text = i.takeBuffer()
	}
	if !i.hasSpilled {
		i.Header().Set("Content-Length", strconv.Itoa(len(text)))
	}
	i.ResponseWriter.Write(text) //nolint:errcheck // the client has disconnected
}

// writeKept sends the buffered manifest as it is.
func (i *playlistTokenInjector) writeKept() {
	i.Header().Set("Content-Length", strconv.Itoa(len(i.buf)))
	if _, err := i.ResponseWriter.Write(i.buf); err != nil {
		i.takeBuffer()
	}
}
