package consistency

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// A Scope says among which origins, and for whom, a request is kept consistent.
type Scope struct {
	Pool   string     // names the origins that can serve it
	Key    string     // the StreamKey of its path, which must not be empty
	Client netip.Addr // the zero value stands for all clients of a cache
	Tag    Tag
}

// A Request is a request for a manifest, segment or progressive stream that several origins can serve.
type Request struct {
	tracker          *Tracker
	pool, host, path string
	url              *url.URL
	client           netip.Addr
	streamID         uint64 // hash of the stream's sticky key
	placementID      uint64 // of a segment, whether or not it has one
	key              string
	stream           string // see unit.stream; of a manifest, or of a live HLS segment
	isLive           bool
	shared, own      numbering // the same without a client
	sessionOrigin    string
	viewing          // at the time of the request; a segment has only the placement

	// These are set only for a segment.
	playlist     string // the path of the manifest that lists it
	listedBy     uint64 // the sharedID of that
	movedTo      string
	hasOneSource bool        // no other origin than movedTo has it
	isWithheld   atomic.Bool // MayServe has ruled out an origin

	// These are set only for a manifest.
	sharesKey      bool      // other streams have its key
	siblings       placement // of the stream
	streamPlaceID  uint64
	sharedStreamID uint64 // 0 without a stream
	id             uint64 // the same for all clients
	sharedID       uint64 // like id, and the same at all edges
	viewingID      uint64
	cacheID        uint64 // like id, but with the credentials
	headersID      uint64 // hash of the headers that may identify the client, such as X-Forwarded-For
	isBlocking     bool
	hasDirectives  bool // the query has LL-HLS delivery directives
}

// NewRequest returns the state for req.
func (t *Tracker) NewRequest(req *http.Request, s Scope) *Request {
	r := &Request{tracker: t, pool: s.Pool, path: req.URL.Path, url: req.URL, client: s.Client, key: s.Key}
	r.streamID = t.id(resourceKey{pool: s.Pool, path: s.Key})
	if t.cfg.ByHost {
		r.host = req.Host
	}
	r.shared = numbering{table: t.Offsets, isExclusive: !s.Client.IsValid()}
	r.own = r.shared
	if s.Client.IsValid() {
		r.own = numbering{t.Offsets.OfClients, r.sharedHash(s.Client.String()), true}
	}
	f := t.cfg.Streams.Lookup(r.path)
	r.isLive = f.IsLive
	if t.IsManifest(r.path) {
		r.identifyManifest(req)
		r.locateStream(f)
		r.locateManifest(f)
	} else {
		r.locateSegment(f)
		r.locateMove(s.Tag)
	}
	return r
}

func (r *Request) identifyManifest(req *http.Request) {
	t, query := r.tracker, req.URL.RawQuery
	name := resourceKey{pool: r.pool, host: r.host, path: proxy.OriginalPath(req.URL), query: SelectingQuery(req.URL)}
	r.id = t.id(name)
	r.sharedID = r.sharedIDOf(req.URL)
	r.viewingID = t.id(resourceKey{of: r.id, client: r.client})
	credentials := strings.Join(slices.Concat(req.Header["Authorization"], req.Header["Cookie"]), "\n")
	r.cacheID = t.id(resourceKey{of: r.id, query: deliveryDirectives.Strip(query), credentials: credentials})
	for name, values := range req.Header {
		if strings.HasPrefix(name, "X-") && len(values) > 0 {
			r.headersID += t.id(resourceKey{path: name, credentials: values[0]})
		}
	}
	r.hasDirectives, r.isBlocking = strings.Contains(query, blockingPrefix), IsBlockingReload(req.URL)
}

func (r *Request) sharedIDOf(u *url.URL) uint64 {
	return r.sharedHash(proxy.OriginalPath(u) + "?" + srsSession.Strip(SelectingQuery(u)))
}

// HasSession notes that an origin has issued the session of the request. r may be nil.
func (r *Request) HasSession(origin string) {
	if r != nil {
		r.sessionOrigin = origin
	}
}

// IsElsewhere reports whether the client has its copy of the manifest from another origin. r may be nil.
func (r *Request) IsElsewhere(origin string) bool {
	return r != nil && r.seenAt != "" && r.seenAt != origin
}

// IsManifest reports whether r is for a file that is known to be a manifest. r may be nil.
func (r *Request) IsManifest() bool { return r != nil && r.id != 0 }

// IsBlocking reports whether r is a blocking reload of a playlist, which origins hold back by design. r may be nil.
func (r *Request) IsBlocking() bool { return r != nil && r.isBlocking }

// TargetDuration returns the target duration of the requested playlist, or 0 if it is not known.
func (r *Request) TargetDuration() time.Duration { return r.target }

// DropSkipDirective makes u request a full playlist instead of a delta update if the viewer's copy came from another
// origin than the named one, where the skipped segments may differ. r may be nil.
func (r *Request) DropSkipDirective(origin string, u *url.URL) {
	if r.IsElsewhere(origin) && r.hasDirectives {
		u.RawQuery = skipDirective.Strip(u.RawQuery)
	}
}

// Parse returns the manifest of res, which has the given text, or nil if there is none or r is not for one. If the
// stream has moved, it renumbers both. r may be nil.
func (r *Request) Parse(res Response, text []byte) *Manifest {
	if text == nil || !r.IsManifest() {
		return nil
	}
	res.Manifest = parse(&r.tracker.cfg.Streams.Parser, text)
	fixed := res.Manifest.fixed
	res.Manifest.fixed = nil
	if res.isPersonal() {
		res.Manifest.hls = nil
		r.noteUntagged(res)
		return res.Manifest
	}
	r.noteUntagged(res)
	if r.endsByFollowing(res) {
		return res.Manifest.as(leftBehind)
	}
	if res.Manifest.hls == nil {
		r.compareFixed(res, fixed)
		return res.Manifest
	}
	r.date(res)
	m := r.followMove(res)
	if m.continuity == renumbered {
		res.replaceBody(m.text)
	}
	return m
}
