package cache

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"time"

	"golang.org/x/net/http/httpguts"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/internal/originbody"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy/traffic/manifest"
)

// decodableOnlyTTL is how long the cache omits br and zstd from Accept-Encoding for a URL, after the origin sent a
// playlist for it in an encoding that the cache cannot decode.
const decodableOnlyTTL = time.Hour

// isUndecodablePlaylist reports whether the response is a playlist in a content encoding that the edge cannot decode,
// and a retry may get another encoding.
func (t *fillResponse) isUndecodablePlaylist() bool {
	h := t.res.Header
	if t.decodableOnly || t.res.StatusCode != http.StatusOK || len(t.request.Header["Accept-Encoding"]) == 0 ||
		manifest.CanDecode(h.Get("Content-Encoding")) {
		return false
	}
	return t.c.isManifest(media.Classify(t.request.Path, h))
}

// mayBeManifest reports whether a file of this size is a playlist or MPD to parse, or its first bytes have to decide.
func (c *Cache) mayBeManifest(m *objectMetadata, size int64) bool {
	return c.options().Media == mediaAware && m.mayBeManifest(size)
}

func (m *objectMetadata) mayBeManifest(size int64) bool {
	isCandidate := m.Class.IsManifest() || m.Class == media.Other && manifest.IsPossible(keys.PathOf(m.Path), m.Header)
	return isCandidate && size <= manifest.MaxSize
}

// readsManifest is Cache.mayBeManifest for a fill. Even without the media rules, a manifest is searched for
// credentials.
func (t *fillResponse) readsManifest(m *objectMetadata, size int64) bool {
	return m.mayBeManifest(size) && (t.c.options().Media == mediaAware || len(t.request.Secrets(m.Vary)) > 0)
}

// isManifest reports whether a response that begins at the file's first byte is a playlist or MPD to read.
func (t *fillResponse) isManifest(m *objectMetadata, size int64) bool {
	return t.readsManifest(m, size) && (m.Class != media.Other || t.sniff().IsManifest())
}

// handleManifestSlice handles a 206 response with the range s if it may be of a playlist or MPD, which is never stored
// in slices. It reports whether it did.
func (t *fillResponse) handleManifestSlice(m *objectMetadata, s rules.ByteRange, size int64) bool {
	if !t.readsManifest(m, size) || m.Class == media.Other && size < 0 {
		return false
	}
	if s.From == 0 && !t.isManifest(m, size) {
		t.res.Body = originbody.ReadCloser{Reader: t.body, Closer: t.res.Body} // with the bytes that sniff has read
		return false
	}
	if s.To-s.From != size {
		t.finish(outcomeRetry, t.markUnsliceable)
		return true
	}
	t.slice = nil
	originbody.ConvertTo200(t.res, size, t.res.Body)
	t.handleComplete()
	return true
}

// readPlaylist buffers and parses the body if the URL, the Content-Type or the first bytes identify it as a playlist or
// MPD.
func (t *fillResponse) readPlaylist(m *objectMetadata) error {
	if m.Status != http.StatusOK || !t.readsManifest(m, t.res.ContentLength) {
		return nil
	}
	cl := m.Class
	if cl == media.Other {
		cl = t.sniff()
	}
	if !cl.IsManifest() {
		return nil
	}
	data, err := t.c.buffers.PeekSized(&t.body, manifest.MaxSize+1, t.res.ContentLength)
	if err != nil || len(data) > manifest.MaxSize {
		return err
	}
	t.data, t.body = data, bytes.NewReader(data)
	if t.c.options().Media == mediaAware {
		t.parsePlaylist(m, cl)
	}
	return nil
}

// parsePlaylist parses the buffered playlist. A compressed one is stored decoded, so that every client can be served
// from it.
func (t *fillResponse) parsePlaylist(m *objectMetadata, cl media.FileClass) {
	text, ok := manifest.Decode(t.data, m.Header.Get("Content-Encoding"))
	if !ok {
		return
	}
	reader := media.Reader{Parser: &t.c.streams.Parser, Previous: t.c.live.Streams.Lookup(m.streamName())}
	t.playlist = reader.Parse(t.request.Name, cl, stripOwnHost(text, t.request.ViewerHost))
	if t.playlist == nil {
		return
	}
	t.c.streams.Add(t.request.Path, text) // the balancer has not seen one that comes from a peer
	if t.playlist.Live() && t.c.env.Neighbors.Edges != nil && sharing.IsFromEdge(t.res.Header) {
		t.c.env.Origins.FollowPlaylist(t.request.httpRequest(t.ctx), t.res, text)
	}
	t.playlist.SetLastModified(m.Header, t.responseTime)
	t.playlist.SetETag(m.Header, text)
	m.Class, m.Epoch = t.playlist.Class, t.playlist.Life
	if m.Header["Content-Encoding"] != nil && !rules.HasNoTransform(m.Header) {
		t.data = text
		delete(m.Header, "Content-Encoding")
		rules.WeakenETag(m.Header)
	}
	t.setVariant(m)
}

// keepNewerPlaylist finishes the fill with the cached version of a live playlist if the origin has sent an older one,
// as a load balancer or CDN in front of several packagers may (RFC 8216 §6.2.2). It reports whether it did.
func (t *fillResponse) keepNewerPlaylist(m *objectMetadata) bool {
	o, name := t.cached, m.streamName()
	if o == nil || t.playlist == nil || !m.Verdict.Store {
		return false
	}
	kept := o.meta.Load().Requester
	if kept == sharing.ByOwner || (kept > m.Requester && t.request.IsFromPeer) { // see isWithheldFrom
		return false
	}
	if latest, _ := t.c.getLatest(name); latest != o || o.meta.Load().Variant != m.Variant ||
		!t.c.live.Streams.IsLate(name, t.playlist, t.responseTime) {
		return false
	}
	o.update(func(old *objectMetadata) {
		old.Asked, old.Answered, old.Age, old.Accepted = m.Asked, m.Answered, m.Age, m.Accepted
	})
	t.c.live.Streams.Update(name, t.playlist, t.responseTime) // records the fetch
	t.result.object = o
	t.finish(outcomeValidated, nil)
	return true
}

// isHalfWritten reports whether the response would replace a live manifest with an empty or truncated one, as a
// packager that rewrites the file in place leaves it for a moment.
func (t *fillResponse) isHalfWritten(m *objectMetadata) bool {
	if t.cached == nil || m.Status != http.StatusOK || !t.c.isManifest(m.Class) {
		return false
	}
	if old := t.cached.meta.Load(); old.Status != http.StatusOK || !old.Class.IsLive() {
		return false
	}
	return t.data != nil && m.Header["Content-Encoding"] == nil && live.IsTruncated(t.data, t.playlist)
}

// trackUnstoredPlaylist shows a proxied manifest to the tracker if the origin forbids storing it, because its segments
// are cached all the same. The personal ones of different viewers would look like restarts, so they only expire the
// copies that are too old to be what they list.
func (v *viewerRequest) trackUnstoredPlaylist(res *http.Response) {
	class := media.Classify(v.req.URL.Path, res.Header)
	if !class.IsManifest() {
		return
	}
	if v.options.credentials != nil {
		v.trackCheckedManifest(res, v.options)
		return
	}
	isPrivate := httpguts.HeaderValuesContainsToken(res.Header["Cache-Control"], "private")
	isUnstored := isPrivate || rules.DirectivesOf(res.Header).NoStore
	info, _ := v.peekManifest(res)
	v.c.learnRenditions(v.sharedKey, info)
	v.c.learnClocks(info, v.key.Host())
	if !isUnstored || !v.c.hasMediaRules(class) {
		return
	}
	switch {
	case info == nil:
	case !v.isIdentified(res, isPrivate):
		m := &objectMetadata{Path: keys.NameOf(v.req.URL.Path, v.req.URL.RawPath), Class: info.Class}
		m.Key, m.Query = v.key.ID, v.key.Query
		v.c.trackPlaylist(m, info, nil)
	case info.Live():
		v.c.markStale(slices.Concat(info.Segments, info.Inits), v.key.Host(), info.ValidSince(time.Now()))
	}
}

// isIdentified reports whether the origin may have made res for this viewer. Browsers send a site's cookies with every
// request, so those count only if the response suggests it.
func (v *viewerRequest) isIdentified(res *http.Response, isPrivate bool) bool {
	if v.key != v.sharedKey || v.req.Header["Authorization"] != nil {
		return true
	}
	variesByCookie := httpguts.HeaderValuesContainsToken(res.Header["Vary"], "Cookie")
	usesCookies := isPrivate || variesByCookie || res.Header["Set-Cookie"] != nil
	return usesCookies && v.req.Header["Cookie"] != nil
}

// peekManifest parses a proxied manifest without consuming it. It returns nil if res does not have a whole one.
func (v *viewerRequest) peekManifest(res *http.Response) (*media.PlaylistSummary, []byte) {
	if p := &v.peeked; p.res != res {
		p.res = res
		p.summary, p.text = v.parseUncached(res)
	}
	return v.peeked.summary, v.peeked.text
}

// A peekedManifest is the last result of peekManifest.
type peekedManifest struct {
	res     *http.Response
	summary *media.PlaylistSummary
	text    []byte
}

func (v *viewerRequest) parseUncached(res *http.Response) (*media.PlaylistSummary, []byte) {
	if v.req.Method != http.MethodGet || !manifest.IsWhole(res) || res.ContentLength > manifest.MaxSize {
		return nil, nil
	}
	body, rest := res.Body, io.Reader(res.Body)
	timer := time.AfterFunc(v.c.opt.Timeout, func() { _ = body.Close() })
	defer timer.Stop()
	data, err := v.c.buffers.Peek(&rest, manifest.MaxSize+1)
	res.Body = originbody.ReadCloser{Reader: rest, Closer: body}
	text, isDecoded := manifest.Decode(data, res.Header.Get("Content-Encoding"))
	if err != nil || !isDecoded {
		return nil, nil
	}
	v.c.streams.Add(v.req.URL.Path, text)
	text = stripOwnHost(text, v.req.Host)
	name := keys.NameOf(v.req.URL.Path, v.req.URL.RawPath)
	return media.Reader{Parser: &v.c.streams.Parser}.Parse(name, media.Classify(v.req.URL.Path, res.Header), text), text
}

// stripOwnHost removes the scheme and host from the absolute URIs in a playlist that point to site, the host under
// which viewers reach this edge.
func stripOwnHost(text []byte, site string) []byte {
	if site == "" || !bytes.Contains(text, []byte("//"+site+"/")) { // a search that begins at a colon is slower
		return text
	}
	for _, scheme := range []string{"http://", "https://"} {
		text = bytes.ReplaceAll(text, []byte(scheme+site+"/"), []byte("/"))
	}
	return text
}

// sniff classifies the body by its first bytes without consuming them. A read error is deferred to the next reader.
func (t *fillResponse) sniff() media.FileClass {
	kind, _ := manifest.Recognize(func(n int) ([]byte, error) { return t.c.buffers.Peek(&t.body, n) })
	return media.OfKind(kind)
}
