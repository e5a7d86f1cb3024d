// Package prefetch chooses the segments that the cache fetches before a viewer requests them.
package prefetch

import (
	"slices"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/sys/hashlru"
)

const (
	// maxEntries bounds each table of a Prefetcher, at about 150 bytes per entry.
	maxEntries = 1 << 14
	// playTTL is how long a player with a full buffer may request nothing.
	playTTL = time.Minute
	// holdBack is how many segments before the end of a live playlist players start (RFC 8216 §6.3.3).
	holdBack = 3
)

// A Prefetcher knows what viewers will request next. It is safe for concurrent use.
type Prefetcher struct {
	manifests *live.Tracker
	keys      *keys.Config

	longest  *hashlru.Map[string, int64]         // the largest segment of a file with ranges
	expected *hashlru.Map[place, time.Time]      // when the segment before was requested
	awaited  *hashlru.Map[string, int64]         // by live Representation: the last segment requested
	played   *hashlru.Map[string, time.Time]     // by title: when it played beyond its start
	guesses  *hashlru.Map[string, *proxy.Demand] // by rendition: the fill of its first segment
}

// A File is what a viewer has requested.
type File struct {
	Key  keys.Key
	Path string // see keys.NameOf
	ID   string // that of Key, without a listed range and the ignored parameters
}

// A place is a file on a host, and the offset of a segment in it.
type place struct {
	name   string
	offset int64
}

// New returns a Prefetcher for the manifests of a cache.
func New(manifests *live.Tracker, k *keys.Config) *Prefetcher {
	return &Prefetcher{
		manifests: manifests, keys: k,
		longest:  hashlru.New[string, int64](maxEntries),
		expected: hashlru.New[place, time.Time](maxEntries),
		awaited:  hashlru.New[string, int64](maxEntries),
		played:   hashlru.New[string, time.Time](maxEntries),
		guesses:  hashlru.New[string, *proxy.Demand](maxEntries),
	}
}

// A rendition is a media playlist, or a Representation of an MPD.
type rendition struct {
	name     string
	manifest *media.PlaylistSummary
	track    *track // nil for HLS
}

// renditionOf finds the rendition of a segment or init section.
func (p *Prefetcher) renditionOf(f File) (r rendition, ok bool) {
	host := f.Key.Host()
	m := p.manifests.ManifestOf(f.Key.Stream())
	if m == nil {
		return r, false
	}
	if t := trackOf(m, f.Path); t != nil {
		return rendition{host + t.name(), m, t}, true
	}
	return rendition{name: host + m.Path, manifest: m}, len(m.Segments) > 0
}

// titleOf returns a name that the renditions of one title share.
func (p *Prefetcher) titleOf(f File) string {
	return f.Key.Host() + p.manifests.Index.Lookup(keys.PathOf(f.Path)).Referrer.Title
}

func (r rendition) hasInit(name string) bool {
	if r.track != nil {
		return live.TargetOf(r.track.Init).Path == name
	}
	return slices.ContainsFunc(r.manifest.Inits, func(t keys.RequestTarget) bool { return t.Path == name })
}

// start returns the segment with which players begin, or the zero value if they differ in that.
func (r rendition) start() keys.RequestTarget {
	switch m := r.manifest; {
	case m.Class == media.StaticMPD:
		first, _ := r.track.following(-1)
		return r.track.segment(first)
	case m.Class == media.VODPlaylist:
		return m.Segments[0]
	case m.Live() && m.PartTarget == 0:
		return m.Segments[max(len(m.Segments)-holdBack, 0)]
	}
	return keys.RequestTarget{}
}

// OnMiss is called when a fill for f has started. If f is an init section, it passes the first segment to fetch,
// unless the player is probably switching renditions. If f is a VOD segment, it withdraws that guess. A live player
// that starts elsewhere usually starts earlier, and needs the guessed segment next.
func (p *Prefetcher) OnMiss(f File, fetch func(keys.RequestTarget) *proxy.Demand) {
	r, ok := p.renditionOf(f)
	if !ok {
		return
	}
	if !r.hasInit(f.Path) {
		if !r.manifest.Live() {
			guess, _ := p.guesses.Get(r.name)
			guess.Withdraw()
		}
		return
	}
	playedAt, _ := p.played.Get(p.titleOf(f))
	if first := r.start(); first.Path != "" && time.Since(playedAt) > playTTL {
		p.guesses.Add(r.name, fetch(first))
	}
}

// After records a request, and returns the n segments that follow, and how long one lasts. For VOD it returns them
// only if the preceding segment was requested too, which indicates playback rather than a seek.
func (p *Prefetcher) After(f File, n int) ([]keys.RequestTarget, time.Duration) {
	r, ok := p.renditionOf(f)
	if !ok || r.hasInit(f.Path) {
		return nil, 0
	}
	if f.Path != r.start().Path {
		p.played.Add(p.titleOf(f), time.Now())
	}
	if r.track != nil {
		return p.afterInMPD(f, r, n), r.manifest.Duration()
	}
	return p.afterInPlaylist(f, r.manifest, n), r.manifest.Duration()
}

// afterInPlaylist is After for HLS. If the origin puts a viewer's ID into the URIs, the tracker may have another
// viewer's playlist, whose query is then replaced with that of f.
func (p *Prefetcher) afterInPlaylist(f File, of *media.PlaylistSummary, n int) []keys.RequestTarget {
	k := f.Key
	next := p.manifests.Streams.NextSegments(k.Stream(), n)
	if len(next) == 0 || next[0].Query == k.Query {
		return next
	}
	i := slices.IndexFunc(of.Segments, func(t keys.RequestTarget) bool { return t.Path == f.Path })
	if i >= 0 && p.keys.From(k.Host(), f.Path, of.Segments[i].Query).ID != f.ID {
		next = slices.DeleteFunc(next, func(t keys.RequestTarget) bool { return t.Query != of.Segments[i].Query })
		for j := range next {
			next[j].Query = k.Query
		}
	}
	return next
}

func (p *Prefetcher) isExpected(at place) bool {
	since, _ := p.expected.Get(at)
	return time.Since(since) < playTTL
}
