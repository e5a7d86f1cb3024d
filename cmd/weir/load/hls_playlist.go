package load

import (
	"errors"
	"net/url"
	"time"

	"weir/proxy/playlist"
)

// hlsBehind is where a player begins before the end of a live playlist, in target
// durations (RFC 8216 §6.3.3).
const hlsBehind = 3

// An hlsList is a media playlist.
type hlsList struct {
	first    uint64 // number of the first segment
	target   time.Duration
	ended    bool // nothing will be added
	segments []hlsSegment

	part  time.Duration // target duration of parts; 0 if there are none, or requests cannot wait for them
	parts []hlsSegment
	open  int // how many of parts are of the segment to come
}

// An hlsSegment is a segment, and what it is initialised with, if anything.
type hlsSegment struct {
	wanted
	init   wanted
	length time.Duration
	gap    bool // it is not there
}

// start is the number of the segment to begin with (RFC 8216 §6.3.3).
func (l *hlsList) start() uint64 {
	if l.ended {
		return l.first
	}
	var behind time.Duration
	for i := len(l.segments) - 1; i >= 0; i-- {
		if behind += l.segments[i].length; behind >= hlsBehind*l.target {
			return l.first + uint64(i)
		}
	}
	return l.first
}

// reload is the time from one request for a list to the next (RFC 8216 §6.3.4).
func (l *hlsList) reload(changed bool) time.Duration {
	if changed {
		return l.target
	}
	return l.target / 2
}

// A variant is where the lists of segments are.
type variant struct {
	pictures *url.URL
	sound    *url.URL // nil: with the pictures, or there is none
}

// readHLS reads a playlist: a list of segments, or a variant that leads to some.
func readHLS(g got) (list *hlsList, best *variant, err error) {
	if g.playlist == nil {
		return nil, nil, errors.New("no playlist, where there was one before")
	}
	h, err := playlist.ReadHLS(g.playlist)
	if err != nil {
		return nil, nil, err
	}
	if h.Multivariant {
		best, err = bestVariant(g.url, h)
	} else {
		list, err = segmentsOf(g.url, h)
	}
	return list, best, err
}

func bestVariant(base *url.URL, h *playlist.HLS) (*variant, error) {
	var best *playlist.Variant
	for i, v := range h.Variants {
		if !v.IFrames && !v.Rendition && (best == nil || v.Bandwidth > best.Bandwidth) {
			best = &h.Variants[i]
		}
	}
	if best == nil {
		return nil, errors.New("a multivariant playlist without variants")
	}
	pictures, err := base.Parse(best.URI)
	if err != nil {
		return nil, err
	}
	v := &variant{pictures: pictures}
	if sound := h.AudioURI(best); sound != "" && sound != best.URI {
		v.sound, err = base.Parse(sound)
	}
	return v, err
}

func segmentsOf(base *url.URL, h *playlist.HLS) (*hlsList, error) {
	l := &hlsList{first: h.First(), target: max(h.Target, time.Second), ended: h.Ended}
	r := hlsReader{base: base}
	inits := make([]wanted, len(h.Inits))
	for i, m := range h.Inits {
		inits[i] = r.wanted(m, "initialisation")
	}
	for _, s := range h.Segments {
		next := hlsSegment{wanted: r.wanted(s.Range, "segment"), length: s.Length, gap: s.Gap}
		if s.Init >= 0 {
			next.init = inits[s.Init]
		}
		l.segments = append(l.segments, next)
	}
	if h.Blocks && !l.ended && len(h.Parts) > 0 {
		l.part, l.open = h.PartTarget, h.Open
	}
	for _, p := range h.Parts {
		next := hlsSegment{wanted: r.wanted(playlist.Range{URI: p.URI}, "part"), length: p.Length, gap: p.Gap}
		if n := len(inits); n > 0 { // of what comes before the newest one nobody wants parts
			next.init = inits[n-1]
		}
		l.parts = append(l.parts, next)
	}
	if r.err == nil && l.ended && len(l.segments) == 0 {
		r.err = errors.New("a playlist without segments")
	}
	return l, r.err
}

// An hlsReader resolves what a playlist names.
type hlsReader struct {
	base *url.URL
	err  error // the first one
}

func (r *hlsReader) wanted(part playlist.Range, what string) wanted {
	u, err := r.base.Parse(part.URI)
	if err == nil && (u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		err = errors.New("not of http or https")
	}
	if err != nil && r.err == nil {
		r.err = errors.New("a playlist names what cannot be asked for")
	}
	return wanted{url: u, offset: part.Offset, limit: part.Size, what: what}
}

// same reports whether two are the same bytes.
func (w *wanted) same(o *wanted) bool {
	return w.offset == o.offset && w.limit == o.limit && o.url != nil && w.url.String() == o.url.String()
}
