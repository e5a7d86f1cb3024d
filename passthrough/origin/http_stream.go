package origin

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A stream is what a request is about where more than one origin has it.
type streamRequest struct {
	pool          *pool
	path          string
	streamID      uint64           // what its folder is known by
	playlistID    uint64           // what it is itself known by; not if it is no playlist
	cacheID       uint64           // what its text is known by, which may be this viewer's only; 0: it is not kept
	progress      playlistProgress // when the request came: more its viewer cannot have seen
	blocking      bool             // the answer may be held back until there is something new
	hasDirectives bool             // it asks for more than the playlist as it is
	compare       bool             // its answers are playlists to be compared
}

// alternatives returns the pool of those who may be asked for the same; nil where
// that is one only, for requests that mean a certain one, and for what is not safe.
func (b *Balancer) failoverPool(q originQuery, req *http.Request) *pool {
	if !b.opts.Failover.Has("http") || q.origin != "" || req.Method != http.MethodGet && req.Method != http.MethodHead {
		return nil
	}
	b.mu.Lock()
	p := b.table.pool(true, q.path)
	b.mu.Unlock()
	if p == nil || b.poolSize(p) < 2 {
		return nil
	}
	b.streams.earn(p, time.Now())
	return p
}

// mirrored reports whether a file may be had from more than one origin.
func (b *Balancer) isMirrored(q originQuery, req *http.Request) bool {
	if q.origin != "" || req.Method != http.MethodGet {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.table.pool(true, q.path)
	return p != nil && len(p.origins) > 1
}

// streamOf returns nil for what is no part of a stream, or has no alternatives.
func (b *Balancer) newStreamRequest(p *pool, q originQuery, req *http.Request) *streamRequest {
	if p == nil || q.stickyKey == "" {
		return nil
	}
	s := &streamRequest{pool: p, path: q.path, streamID: b.streams.id(resourceKey{pool: p, path: q.stickyKey})}
	if b.streams.isPlaylist(q.path) {
		name := resourceKey{pool: p, path: proxy.OriginalPath(req.URL), query: perViewerParams.Strip(req.URL.RawQuery)}
		if b.opts.Host == "preserve" {
			name.host = req.Host
		}
		s.playlistID = b.streams.id(name)
		if req.Header.Get("Authorization") == "" && req.Header.Get("Cookie") == "" {
			name.query = deliveryDirectives.Strip(req.URL.RawQuery)
			s.cacheID = b.streams.id(name)
		}
		s.progress = b.streams.progressOf(s.playlistID)
		s.hasDirectives = strings.Contains(req.URL.RawQuery, blockingPrefix)
		s.blocking = strings.Contains(req.URL.RawQuery, blockingPrefix+"msn=")
		s.compare = req.Method == http.MethodGet && req.Header.Get("Range") == ""
	}
	return s
}

// size is how many origins a pool has.
func (b *Balancer) poolSize(p *pool) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(p.origins)
}

// usable returns the origins that are neither down nor ejected.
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

// firstOf returns origins with the one of that name first, if it is one of the
// usable.
func moveToFront(origins, usable []*origin, name string) []*origin {
	named := func(o *origin) bool { return o.name == name }
	i := slices.IndexFunc(usable, named)
	if i < 0 {
		return origins
	}
	return append([]*origin{usable[i]}, slices.DeleteFunc(slices.Clone(origins), named)...)
}

// withoutDelta asks for a whole playlist where the viewer has the rest of it from
// another origin: what an update leaves out need not be the same there.
func (rr *retryRequest) dropSkipDirective(o *origin, out *http.Request) {
	if s := rr.stream; s == nil || s.progress.origin == "" || s.progress.origin == o.name || !strings.Contains(out.URL.RawQuery, blockingPrefix) {
		return
	}
	out.URL.RawQuery = skipDirective.Strip(out.URL.RawQuery)
}
