package consistency

import (
	"bytes"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy/format/cachecontrol"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/manifest"
)

const (
	// The playlist cache has 16 MiB for short playlists, and as much for long ones. A playlist that is not cached may
	// move backward once after a failover.
	maxShortPlaylists, maxShortPlaylistBytes   = 4096, 4 << 10
	maxCachedPlaylists, maxCachedPlaylistBytes = 256, 64 << 10
)

// A playlistCache holds playlists by Request.cachedID.
type playlistCache struct {
	short, long *lru.Cache[uint64, *cachedPlaylist]
}

func newPlaylistCache() (c playlistCache) {
	c.short, _ = lru.New[uint64, *cachedPlaylist](maxShortPlaylists) // fails only for a size below 1
	c.long, _ = lru.New[uint64, *cachedPlaylist](maxCachedPlaylists)
	return c
}

func (c playlistCache) get(id uint64) (p cachedPlaylist, ok bool) {
	for _, table := range [...]*lru.Cache[uint64, *cachedPlaylist]{c.short, c.long} {
		if p, ok := table.Get(id); ok {
			return *p, true
		}
	}
	return p, false
}

func (c playlistCache) add(id uint64, p cachedPlaylist) {
	to, other := c.short, c.long
	if len(p.text) > maxShortPlaylistBytes {
		to, other = other, to
	}
	other.Remove(id)
	to.Add(id, &p)
}

func (c playlistCache) all() []*cachedPlaylist { return append(c.short.Values(), c.long.Values()...) }

// A cachedPlaylist is the most recently served version of one origin's live manifest.
type cachedPlaylist struct {
	*Manifest
	streamID  uint64
	sharedID  uint64
	origin    string
	at        time.Time   // when it was served
	headersID uint64      // see Request.headersID
	header    http.Header // nil unless the stream may move; see Request.Bridge
}

func (r *Request) cachedID(origin string) uint64 {
	return r.tracker.id(resourceKey{of: r.cacheID, host: origin})
}

// cacheManifest stores a served manifest, for use if its origin dies and the others lag behind. It skips responses that
// are specific to one request.
func (r *Request) cacheManifest(res Response) {
	if !res.isCompared() || r.hasDirectives || cachecontrol.Has(res.Header, "no-store") {
		return
	}
	t, m, now := r.tracker, res.Manifest, r.tracker.Now()
	if m.position.IsEnded || len(m.text) > maxCachedPlaylistBytes {
		return
	}
	var header http.Header
	if m.hls != nil && t.cfg.HasEncoders() {
		header = res.Header.Clone()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	var newest manifest.Progress
	if old, ok := t.lastPlaylists.get(r.cachedID(res.Origin)); ok {
		newest.Move(old.position, old.at)
	}
	if !newest.Supersedes(m.position, false, now) {
		kept := *m
		kept.text = bytes.Clone(m.text) // its buffer may be longer
		kept.hls, kept.original, kept.move = nil, nil, nil
		entry := cachedPlaylist{&kept, r.streamID, r.sharedID, res.Origin, now, r.headersID, header}
		t.lastPlaylists.add(r.cachedID(res.Origin), entry)
	}
}

// IsDue reports whether r is for a segment that the origins which have lacked it should have soon, because only others
// have recently listed it. That happens after a failover from an origin that was ahead. r may be nil.
func (r *Request) IsDue(lacking ...string) (target time.Duration, isDue bool) {
	if r == nil || r.id != 0 || len(lacking) == 0 || r.isWithheld.Load() || strings.HasSuffix(r.path, "/") {
		return 0, false
	}
	for _, l := range r.tracker.lastPlaylists.all() {
		isRecent := r.tracker.Now().Sub(l.at) < 2*manifest.StallTime(l.position.Target)
		if l.streamID != r.streamID || !isRecent || !l.references(path.Base(r.path)) {
			continue
		}
		if slices.Contains(lacking, l.origin) {
			return 0, false
		}
		target, isDue = l.position.Target, true
	}
	return target, isDue
}

// references reports whether the playlist has a segment or part with this file name, in any directory.
func (p *cachedPlaylist) references(name string) bool {
	for rest := p.text; ; {
		i := bytes.Index(rest, []byte(name))
		if i < 0 {
			return false
		}
		before, after := i == 0 || bytes.IndexByte([]byte("/\"\n\r"), rest[i-1]) >= 0, rest[i+len(name):]
		if before && (len(after) == 0 || bytes.IndexByte([]byte("?\"\r\n"), after[0]) >= 0) {
			return true
		}
		rest = after
	}
}

// serveCached replaces a slightly outdated playlist in res with the cached one, so that players see a pause rather than
// a jump backward. It reports whether it did.
func (r *Request) serveCached(res Response) bool {
	if r.hasDirectives {
		return false
	}
	l, ok := r.tracker.lastPlaylists.get(r.cachedID(r.seenAt))
	if !ok || l.position.IsBefore(r.seen.Position) {
		return false
	}
	if res.Manifest.continuity == unrelated && !res.Manifest.position.CanCatchUp(l.position) {
		return false
	}
	if !r.mayGet(l, res.Manifest) {
		return false
	}
	res.replaceBody(l.text)
	res.Header.Del("Etag")
	res.Header.Del("Last-Modified")
	return true
}

// canWithhold reports whether the client can get its last playlist again, in place of m.
func (r *Request) canWithhold(m *Manifest) bool {
	l, ok := r.tracker.lastPlaylists.get(r.cachedID(r.seenAt))
	return ok && !r.hasDirectives && !l.position.IsBefore(r.seen.Position) && r.mayGet(l, m)
}

// mayGet reports whether a cached playlist has no credential of another client than the one that m is for.
func (r *Request) mayGet(l cachedPlaylist, m *Manifest) bool {
	// An MPD has no last segment whose URI would show that it is the same for all viewers.
	isImpersonal := l.last != "" && withoutFileName(l.last) == withoutFileName(m.last)
	return l.headersID == r.headersID || isImpersonal
}

// playlistBefore returns the last playlist before a recent move to the packager of m.
func (r *Request) playlistBefore(offset renumber.Offset, m *Manifest) (v renumber.Version, ok bool) {
	if !offset.IsToPackager || time.Since(offset.MovedAt) >= tailTTL {
		return v, false
	}
	l, ok := r.tracker.lastPlaylists.get(r.cachedID(offset.Previous))
	if !ok || !r.mayGet(l, m) {
		return v, false
	}
	h, err := r.tracker.cfg.Streams.Parser.ReadHLS(l.text)
	return renumber.Version{HLS: h, Text: l.text}, err == nil
}

// Bridge returns the playlist that the client has last seen, or nil, in place of a 404 or an error. That is while its
// origin is dead or hangs, and the encoder's next origin has yet to finish a segment. ffmpeg gives up after a failed
// reload. lacking are the origins that have denied having the playlist. r may be nil.
func (r *Request) Bridge(lacking []string) *http.Response {
	if !r.IsManifest() || r.hasDirectives {
		return nil
	}
	t := r.tracker
	l, _ := t.lastPlaylists.get(r.cachedID(r.seenAt))
	isRecent := t.Now().Sub(r.seen.Since) <= manifest.StallTime(r.target)+moveTimeout
	if l.header == nil || !isRecent || slices.Contains(lacking, l.origin) {
		return nil
	}
	name, query, _ := strings.Cut(l.last, "?")
	query, _ = renumber.CutTag(query)
	isImpersonal := path.Dir(name) == "." && strings.Contains(r.url.RawQuery, query)
	if l.headersID != r.headersID && !isImpersonal {
		return nil
	}
	res := Response{Response: &http.Response{Header: l.header.Clone(), Body: http.NoBody, ProtoMajor: 1, ProtoMinor: 1}}
	res.Header.Del("Date")
	res.replaceBody(l.text)
	return res.Response
}

// replaceBody makes res the response with another playlist. It keeps the validators.
func (res Response) replaceBody(text []byte) {
	res.Body.Close() //nolint:errcheck // already read to the end
	res.Body, res.ContentLength = io.NopCloser(bytes.NewReader(text)), int64(len(text))
	res.StatusCode, res.Status = http.StatusOK, "200 OK" // a server may ignore Range (RFC 9110 §14.2)
	for _, name := range []string{
		"Content-Length", "Content-Md5", "Digest", "Content-Digest", "Repr-Digest", "Content-Range",
		"Accept-Ranges", "Content-Encoding",
	} {
		res.Header.Del(name)
	}
}

// withoutFileName returns the parts of a URI in which an origin may put a viewer's credential.
func withoutFileName(uri string) string {
	name, query, _ := strings.Cut(uri, "?")
	query, _ = renumber.CutTag(query)
	return path.Dir(name) + "?" + query
}
