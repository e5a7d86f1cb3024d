package prefetch

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"weir/cache/internal/live"
	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// A track is a Representation. A segment's value is its number or time in the template, or its index in the list.
type track struct {
	*playlist.Track
	manifest *media.PlaylistSummary
}

// trackOf returns the track that has a segment or init section, or nil.
func trackOf(m *media.PlaylistSummary, name string) (found *track) {
	for i := range m.Tracks {
		t := track{&m.Tracks[i], m}
		if live.TargetOf(t.Init).Path == name {
			return &t
		}
		if value, ok := t.valueOf(name); ok {
			found = &t
			if _, hasNext := t.following(value); hasNext { // otherwise the next Period may continue the template
				break
			}
		}
	}
	return found
}

func (t *track) name() string {
	return t.manifest.Path + "?" + live.TargetOf(cmp.Or(t.Template, t.Init)).Path
}

func (t *track) valueOf(name string) (value int64, ok bool) {
	if t.Template != "" {
		return t.ValueOf(name)
	}
	i := slices.IndexFunc(t.Segments, func(uri string) bool { return live.TargetOf(uri).Path == name })
	return int64(i), i >= 0
}

func (t *track) following(value int64) (next int64, exists bool) {
	switch {
	case t.Template == "":
		return value + 1, value+1 < int64(len(t.Segments))
	case t.manifest.Class == media.LiveMPD:
		return t.Following(value, time.Since(cmp.Or(t.manifest.Begun, time.Now().Add(time.Second))))
	}
	return t.Following(value, 0)
}

// segment returns the zero value if a list has no such segment.
func (t *track) segment(value int64) keys.RequestTarget {
	switch {
	case t.Template != "":
		return live.TargetOf(t.Expand(strconv.FormatInt(value, 10)))
	case value < int64(len(t.Segments)):
		return live.TargetOf(t.Segments[value])
	}
	return keys.RequestTarget{}
}

// OnManifest notes the ranged files of an MPD. It returns the new segments that viewers of a live one wait for.
func (p *Prefetcher) OnManifest(host string, m *media.PlaylistSummary) (next []keys.RequestTarget) {
	for i := range m.Tracks {
		t := track{&m.Tracks[i], m}
		if len(t.Segments) == 1 {
			p.OnRanges(host, t.segment(0).Path, nil)
		}
		last, isWatched := p.awaited.Get(host + t.name())
		if value, exists := t.following(last); isWatched && exists {
			p.awaited.Remove(host + t.name())
			if p.isExpected(place{host + t.name(), value}) {
				next = append(next, t.segment(value))
			}
		}
	}
	return next
}

// afterInMPD is After for DASH.
func (p *Prefetcher) afterInMPD(f File, r rendition, n int) (next []keys.RequestTarget) {
	t, isLive := r.track, r.manifest.Class == media.LiveMPD
	requested, _ := t.valueOf(f.Path)
	if p.keys.From(f.Key.Host(), f.Path, t.segment(requested).Query).ID != f.ID { // the query is this viewer's own
		return nil
	}
	value, exists := t.following(requested)
	p.expected.Add(place{r.name, value}, time.Now())
	if isLive && !exists && t.Template != "" {
		p.awaited.Add(r.name, requested)
	}
	if !isLive && !p.isExpected(place{r.name, requested}) {
		return nil
	}
	for exists && len(next) < n {
		next = append(next, t.segment(value))
		value, exists = t.following(value)
	}
	return next
}
