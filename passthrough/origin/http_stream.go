package origin

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A multiOriginRequest describes a request for a playlist, segment or progressive stream that several origins can
// serve.
type multiOriginRequest struct {
	pool          *pool
	path          string
	streamID      uint64           // hash of the stream's sticky key
	playlistID    uint64           // key of the playlist's progress; 0 for other files
	cacheID       uint64           // key in the playlist cache, which is per viewer if there are credentials
	progress      playlistProgress // at the time of the request; the viewer cannot have seen more
	blocking      bool             // blocking playlist reload
	hasDirectives bool             // the query has LL-HLS delivery directives
	compare       bool             // responses are parsed and compared
}

// failoverPool returns the pool of origins that can serve req interchangeably. It returns nil if HTTP failover is off,
// the pool has only one origin, q asks for a specific origin, or the method is not GET or HEAD. Otherwise it also
// credits the pool's retry budget for the request.
func (b *Balancer) failoverPool(q selectionCriteria, req *http.Request) *pool {
	if !b.opts.Failover.Has("http") || q.origin != "" || req.Method != http.MethodGet && req.Method != http.MethodHead {
		return nil
	}
	b.mu.Lock()
	p := b.table.pool(true, q.path)
	b.mu.Unlock()
	if p == nil || b.poolSize(p) < 2 {
		return nil
	}
	p.budget.credit(retryRatio)
	return p
}

// isMirrored reports whether more than one origin can serve the GET request req.
func (b *Balancer) isMirrored(q selectionCriteria, req *http.Request) bool {
	if q.origin != "" || req.Method != http.MethodGet {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.table.pool(true, q.path)
	return p != nil && len(p.origins) > 1
}

// newStreamRequest returns the failover state for a request for a playlist, segment or progressive stream in pool p. It
// returns nil for any other request, or if p is nil.
func (b *Balancer) newStreamRequest(p *pool, q selectionCriteria, req *http.Request) *multiOriginRequest {
	if p == nil || q.stickyKey == "" {
		return nil
	}
	s := &multiOriginRequest{pool: p, path: q.path, streamID: b.streams.id(resourceKey{pool: p, path: q.stickyKey})}
	if b.streams.isPlaylist(q.path) {
		name := resourceKey{pool: p, path: proxy.OriginalPath(req.URL), query: perViewerParams.Strip(req.URL.RawQuery)}
		if b.opts.Host == "preserve" {
			name.host = req.Host
		}
		s.playlistID = b.streams.id(name)
		name.query = deliveryDirectives.Strip(req.URL.RawQuery)
		name.credentials = strings.Join(slices.Concat(req.Header["Authorization"], req.Header["Cookie"]), "\n")
		s.cacheID = b.streams.id(name)
		s.progress = b.streams.progressOf(s.playlistID)
		s.hasDirectives = strings.Contains(req.URL.RawQuery, blockingPrefix)
		s.blocking = strings.Contains(req.URL.RawQuery, blockingPrefix+"msn=")
		s.compare = req.Method == http.MethodGet && req.Header.Get("Range") == ""
	}
	return s
}

// poolSize returns the number of origins in p.
func (b *Balancer) poolSize(p *pool) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(p.origins)
}

// filterUsable returns the origins that are neither down nor ejected.
func (b *Balancer) filterUsable(origins []*origin) (usable []*origin) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	for _, o := range origins {
		if o.health.EndEjection(now); o.health.Usable() {
			usable = append(usable, o)
		}
	}
	return usable
}

// moveToFront returns origins with the named origin first, provided that it is in usable.
func moveToFront(origins, usable []*origin, name string) []*origin {
	named := func(o *origin) bool { return o.name == name }
	i := slices.IndexFunc(usable, named)
	if i < 0 {
		return origins
	}
	return append([]*origin{usable[i]}, slices.DeleteFunc(slices.Clone(origins), named)...)
}

// dropSkipDirective requests a full playlist instead of a delta update if the viewer's copy came from another origin,
// where the skipped segments may differ.
func (rr *retryableRequest) dropSkipDirective(o *origin, out *http.Request) {
	if s := rr.stream; s == nil || s.progress.origin == "" || s.progress.origin == o.name ||
		!strings.Contains(out.URL.RawQuery, blockingPrefix) {
		return
	}
	out.URL.RawQuery = skipDirective.Strip(out.URL.RawQuery)
}
