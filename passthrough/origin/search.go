package origin

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
)

// newSearch returns the search for r, a resource of the pool p.
func (t *originTable) newSearch(p *pool, r search.Resource) *search.Search {
	r.Pool = p.id
	return t.index.New(r, &p.searches)
}

// searchFor returns the search for the live stream of q. It returns nil for a source, whose URLs are tried in their
// configured order, for a publisher, and for a request that names its origin.
func (t *originTable) searchFor(q selectionCriteria) *search.Search {
	t.mu.Lock()
	p := t.pool(q.protocol, q.path)
	t.mu.Unlock()
	isOpen := q.origin == "" && !q.isPublisher()
	if p == nil || p.source || !isOpen {
		return nil
	}
	return t.newSearch(p, search.Resource{Kind: search.Stream, Path: q.path})
}

// PullsOverRTMP implements [search.RTMPPools].
func (b *Balancer) PullsOverRTMP(path string) bool {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	return b.table.pool(anyLive, path).hasRTMP()
}

// hasRTMP reports whether there is an RTMP -origin for any path.
func (t *originTable) hasRTMP() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.pools, (*pool).hasRTMP)
}

// hasRTMP reports whether the pool, which may be nil, has an RTMP -origin. originTable.mu must be held.
func (p *pool) hasRTMP() bool {
	if p == nil || p.source {
		return false
	}
	return p.protocol == rtmpProtocol || p.isMixed
}

// OverlapOf implements [search.RTMPPools]. A name with an extension belongs to the HTTP origins if they have the longer
// prefix, or if one of their playlists has such segments.
func (b *Balancer) OverlapOf(r *http.Request, stream string) search.Overlap {
	t := b.table
	t.mu.Lock()
	files, streams := t.pool(httpProtocol, r.URL.Path), t.pool(anyLive, stream)
	isOverlap := files != nil && streams.hasRTMP()
	t.mu.Unlock()
	if !isOverlap {
		return search.NoOverlap
	}
	segment := search.Resource{Kind: search.Segment, Path: r.URL.Path}
	if b.KeepsHost() {
		segment.Host = r.Host
	}
	isExtension := strings.HasPrefix(r.URL.Path, stream+".")
	if isExtension && (len(files.path) > len(streams.path) || t.newSearch(files, segment).WasServed()) {
		return search.OnlyFile
	}
	return search.FileOrStream
}

// locate adds to q what s knows about its resource.
func (q *selectionCriteria) locate(s *search.Search) {
	q.location, q.isUnknown = s.Location, s.IsUnknown() && q.forwardedTo == ""
	q.isStream = s.Resource.Kind == search.Stream || s.Resource.Kind == search.Manifest
}

// isFlooded reports whether o must be spared the request q for an unknown name, because it has lacked too many.
func (o *origin) isFlooded(p *pool, q selectionCriteria) bool {
	return q.isUnknown && len(p.origins) > 1 && o.misses.Tokens() < 1
}

var errFlood = outcome.GuessError("too many requests for streams that no origin has")

// floodRefusal returns the error for an unknown stream while all origins are flooded. For RTSP it is 404, since the
// splitter also asks on behalf of HTTP viewers, and must leave those to an HTTP origin. Over HTTP, 404 would make
// caches drop their copy.
func floodRefusal(proto protocol) error {
	if proto == httpProtocol {
		return &proxy.Refusal{Reason: proxy.Full, RetryAfter: time.Second, Err: errFlood}
	}
	return &proxy.Refusal{Reason: proxy.NotFound, Err: errFlood}
}

// A searchPool implements [search.Pool] for one request.
type searchPool struct {
	recorder *healthRecorder
	q        selectionCriteria
	best     []*origin // the result of originTable.candidates, which is only a sample of a large pool
}

// Candidates implements [search.Pool].
func (s *searchPool) Candidates() (all []search.Candidate) {
	t, now := s.recorder.table, time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.pool(s.q.protocol, s.q.path)
	if p == nil {
		return nil
	}
	rest := slices.DeleteFunc(slices.Clone(p.origins), func(o *origin) bool { return o.isAmong(s.best) })
	for _, o := range slices.Concat(s.best, rest) {
		// HTTP requests of existing viewers cannot be distinguished from new ones.
		isDrained := o.agent.isDraining() && p.protocol != httpProtocol
		if !isDrained && !p.isUnproven(o) && !slices.Contains(s.q.avoid, o.name) {
			all = append(all, search.Candidate{Name: o.name, Tier: t.tierOf(o, now), Service: o.service()})
		}
	}
	slices.SortStableFunc(all, func(a, b search.Candidate) int { return cmp.Compare(a.Tier, b.Tier) })
	return all
}

// service returns the [search.Candidate.Service] of o. Only the addresses of a bucket are known to have the same files.
func (o *origin) service() string {
	if o.Bucket == nil {
		return ""
	}
	return o.Entry.Name
}

// tierOf returns when a search asks o. t.mu must be held.
func (t *originTable) tierOf(o *origin, now time.Time) search.Tier {
	o.health.EndEjection(now)
	switch {
	case o.isFull(now):
		return search.AtLimit
	case o.health.Down || o.health.Undialed || o.agent.unhealthy:
		return search.Down
	case !o.isUsable() || o.isRefusing(now):
		return search.LastResort
	case o.IsBackup() || t.isDemoted(o):
		return search.Backup
	}
	return search.Primary
}

// named returns the origin of the request's pool with the given name, or nil if it has been removed.
func (s *searchPool) named(name string) *origin {
	t := s.recorder.table
	t.mu.Lock()
	defer t.mu.Unlock()
	all := s.best
	if p := t.pool(s.q.protocol, s.q.path); p != nil {
		all = slices.Concat(all, p.origins)
	}
	if i := slices.IndexFunc(all, func(o *origin) bool { return o.name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// MarkFull implements [search.Pool].
func (s *searchPool) MarkFull(name string, d time.Duration) {
	if o := s.named(name); o != nil {
		s.recorder.markFull(o, d)
	}
}

// markFull makes o the last choice for the given time.
func (r *healthRecorder) markFull(o *origin, d time.Duration) {
	now := time.Now()
	o.mu.Lock()
	isNews := now.Sub(o.refusesUntil) > fullLogInterval
	o.refusesUntil = now.Add(d)
	o.mu.Unlock()
	if isNews {
		r.log.Warn("origin is full; preferring others", zap.String("origin", o.name))
	}
}

// fullLogInterval is how long an origin must have had room before it is logged as full again.
const fullLogInterval = time.Minute

// RecordMiss implements [search.Pool].
func (s *searchPool) RecordMiss(name string) {
	if o := s.named(name); o != nil {
		o.misses.Reserve()
	}
}

// RecordFailure implements [search.Pool].
func (s *searchPool) RecordFailure(name string, err error) {
	if o := s.named(name); o != nil {
		s.recorder.recordSessionFailure(o, nil, err)
	}
}

// maxShownStreams limits the streams in the status of one origin.
const maxShownStreams = 1000

// listStream includes path among the streams of an HTTP origin until ctx is done.
func (o *origin) listStream(ctx context.Context, path string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.endless == nil {
		o.endless = map[string]int{}
	}
	o.endless[path]++
	context.AfterFunc(ctx, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.endless[path]--
		if o.endless[path] == 0 {
			delete(o.endless, path)
		}
	})
}

// streaming returns the name of the HTTP origin that has the most open streams of path, or "" if none has any.
func (t *originTable) streaming(path string) (name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	most := 0
	for _, o := range t.allLocked() {
		if n := o.endless[path]; n > most {
			name, most = o.name, n
		}
	}
	return name
}

// streamsAt returns the sorted paths of the sessions at a live origin. An HTTP origin has those of its open
// streams, and those of requested, which it has recently served.
func (o *origin) streamsAt(requested []string) []string {
	paths := map[string]bool{}
	if o.IsHTTP() {
		for _, path := range requested {
			paths[path] = true
		}
	}
	o.mu.Lock()
	for path := range o.endless {
		paths[path] = true
	}
	for c, l := range o.links {
		if !c.lastMedia.Load().IsZero() && !c.isPublisher { // whose name may be its key
			paths[l.path] = true
		}
	}
	o.mu.Unlock()
	sorted := slices.Sorted(maps.Keys(paths))
	return sorted[:min(len(sorted), maxShownStreams)]
}
