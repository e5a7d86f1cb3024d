package load

import (
	"errors"
	"net/url"
	"time"

	"weir/proxy/format/playlist"
)

// liveEdgeTargets is how many target durations before the end of a live playlist a player starts (RFC 8216 §6.3.3).
const liveEdgeTargets = 3

// A mediaPlaylist is a parsed HLS media playlist. The URI of a segment is resolved only when it is fetched, so that all
// viewers can share the list.
type mediaPlaylist struct {
	first    uint64 // EXT-X-MEDIA-SEQUENCE
	target   time.Duration
	ended    bool // EXT-X-ENDLIST
	segments []playlist.MediaSegment
	base     *url.URL
	inits    []fetchTarget

	part      time.Duration // part target duration; 0 without parts or blocking reloads
	parts     []hlsSegment
	openParts int // number of parts that belong to the segment in progress
}

// An hlsSegment is a media segment or part, with its init segment if it has one.
type hlsSegment struct {
	fetchTarget
	init     fetchTarget
	duration time.Duration
	gap      bool // EXT-X-GAP
}

// start returns the media sequence number at which playback starts (RFC 8216 §6.3.3).
func (p *mediaPlaylist) start() uint64 {
	if p.ended {
		return p.first
	}
	var behind time.Duration
	for i := len(p.segments) - 1; i >= 0; i-- {
		behind += p.segments[i].Length
		if behind >= liveEdgeTargets*p.target {
			return p.first + uint64(i)
		}
	}
	return p.first
}

// segment returns the listed segment with a media sequence number.
func (p *mediaPlaylist) segment(number uint64) (*hlsSegment, error) {
	listed, r := &p.segments[number-p.first], uriResolver{base: p.base}
	s := &hlsSegment{fetchTarget: r.resolve(listed.Range, "segment"), duration: listed.Length, gap: listed.Gap}
	if listed.Init >= 0 {
		s.init = p.inits[listed.Init]
	}
	return s, r.err
}

// reloadInterval returns the time between two playlist requests (RFC 8216 §6.3.4).
func (p *mediaPlaylist) reloadInterval(changed bool) time.Duration {
	if changed {
		return p.target
	}
	return p.target / 2
}

// A variant holds the media playlist URLs of one HLS variant stream.
type variant struct {
	video *url.URL
	audio *url.URL // nil if audio is muxed or absent
}

// readHLS parses a playlist. It returns a media playlist, or the best variant of a multivariant playlist.
func readHLS(parser *playlist.Parser, g response) (list *mediaPlaylist, best *variant, err error) {
	if g.playlist == nil {
		return nil, nil, errors.New("the response is no longer a playlist")
	}
	h, err := parser.ReadHLS(g.playlist)
	if err != nil {
		return nil, nil, err
	}
	if h.Multivariant {
		best, err = bestVariant(g.url, h)
	} else {
		list, err = newMediaPlaylist(g.url, h)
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
	video, err := base.Parse(best.URI)
	if err != nil {
		return nil, err
	}
	v := &variant{video: video}
	if audio := h.AudioURI(best); audio != "" && audio != best.URI {
		v.audio, err = base.Parse(audio)
	}
	return v, err
}

func newMediaPlaylist(base *url.URL, h *playlist.HLS) (*mediaPlaylist, error) {
	l := &mediaPlaylist{first: h.First(), target: max(h.Target, time.Second), ended: h.Ended, base: base}
	r := uriResolver{base: base}
	inits := make([]fetchTarget, len(h.Inits))
	for i, m := range h.Inits {
		inits[i] = r.resolve(m, "init segment")
	}
	l.segments, l.inits = h.Segments, inits
	if h.Blocks && !l.ended && len(h.Parts) > 0 {
		l.part, l.openParts = h.PartTarget, h.Open
	}
	for _, p := range h.Parts {
		next := hlsSegment{fetchTarget: r.resolve(playlist.Range{URI: p.URI}, "part"), duration: p.Length, gap: p.Gap}
		if n := len(inits); n > 0 { // parts are only fetched at the live edge, so the newest init segment applies
			next.init = inits[n-1]
		}
		l.parts = append(l.parts, next)
	}
	if r.err == nil && l.ended && len(l.segments) == 0 {
		r.err = errors.New("a playlist without segments")
	}
	return l, r.err
}

// A uriResolver resolves the URIs of a playlist against its URL.
type uriResolver struct {
	base *url.URL
	err  error // the first error
}

func (r *uriResolver) resolve(part playlist.Range, what string) fetchTarget {
	u, err := r.base.Parse(part.URI)
	if err == nil && (u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		err = errors.New("not HTTP or HTTPS")
	}
	if err != nil && r.err == nil {
		r.err = errors.New("the playlist has an invalid or non-HTTP URI")
	}
	return fetchTarget{url: u, offset: part.Offset, limit: part.Size, kind: what}
}

// equal reports whether two resources have the same URL and byte range.
func (t *fetchTarget) equal(o *fetchTarget) bool {
	return t.offset == o.offset && t.limit == o.limit && o.url != nil && t.url.String() == o.url.String()
}
