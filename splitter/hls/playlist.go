package hls

import (
	"strconv"
	"strings"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
)

// Names of the media playlists, and the prefix of all generated names.
const (
	LowLatencyPlaylist = "weir_low.m3u8"   // with parts
	StandardPlaylist   = "weir_plain.m3u8" // the same segments without parts
	Prefix             = "weir_"           // of every URI in a playlist
)

// A playlistSnapshot is an immutable snapshot of the playlists and the media that requests can fetch.
type playlistSnapshot struct {
	segments []segment // the last one is still open
	listed   int       // number of complete segments in the playlists
	low      []byte
	plain    []byte
	rates    variantBitrates
	ended    bool          // the muxer is closed or sealed
	next     chan struct{} // closed when a newer state is published
}

// newest returns the segment number of the last listed part, and the part's index in that segment.
func (s *playlistSnapshot) newest() (number int64, partIndex int) {
	open := &s.segments[len(s.segments)-1]
	if len(open.parts) > 0 {
		return open.number, len(open.parts) - 1
	}
	return open.number - 1, len(s.segments[len(s.segments)-2].parts) - 1
}

// publish renders the playlists, stores them in a new snapshot, and wakes the blocked requests.
func (m *Muxer) publish() {
	old := m.current.Load()
	s := &playlistSnapshot{segments: append([]segment(nil), m.segments...), listed: m.listed, next: make(chan struct{})}
	s.rates, s.low, s.ended = m.rates, m.renderPlaylist(s, true, len(old.low)), m.isSealed
	if n := len(old.segments); n > 0 && old.segments[n-1].number == m.segments[len(m.segments)-1].number {
		s.plain = old.plain
	} else {
		s.plain = m.renderPlaylist(s, false, len(old.plain))
	}
	m.current.Store(s)
	close(old.next)
}

// renderPlaylist returns a media playlist, with parts if low is set. lastSize is the size of its previous version.
func (m *Muxer) renderPlaylist(s *playlistSnapshot, low bool, lastSize int) []byte {
	listed := s.segments[len(s.segments)-1-s.listed:]
	first, open := &listed[0], &listed[s.listed]
	low = low && !isPacked(open.init)
	p := manifest.MediaPlaylist{
		TargetDuration: m.TargetDuration(), MediaSequence: first.number, DiscontinuitySequence: &first.discontinuities,
		Init: m.initName(first), Segments: make([]manifest.Segment, 0, len(listed)),
	}
	if low {
		p.PartTarget, p.PreloadHint = m.continuity.Part, m.fileName("part", int64(m.partCount), ".m4s")
	}
	if !low || len(open.parts) == 0 {
		listed = listed[:s.listed]
	}
	var remaining time.Duration // from the end of a segment to the live edge
	for i := range listed {
		remaining += listed[i].duration
	}
	for i := range listed {
		g := &listed[i]
		entry := m.describeSegment(g, &listed[max(i-1, 0)])
		if g != open {
			entry.URI = m.fileName("seg", g.number, g.extension())
		}
		remaining -= g.duration
		if low && remaining < 3*p.TargetDuration {
			entry.Parts = m.describeParts(g)
		}
		p.Segments = append(p.Segments, entry)
	}
	const growth = 256 // a part, and the tags of a new segment
	return p.AppendHLS(make([]byte, 0, lastSize+growth))
}

// describeSegment returns the playlist entry of g without its URI and parts. previous is g itself for the first entry.
func (m *Muxer) describeSegment(g, previous *segment) manifest.Segment {
	entry := manifest.Segment{
		Duration: g.duration, Date: g.date.Add(g.start), IsDiscontinuity: g.discontinuities != previous.discontinuities,
	}
	if g.init != previous.init {
		entry.Init = m.initName(g)
	}
	return entry
}

func (m *Muxer) describeParts(g *segment) []manifest.Part {
	parts := make([]manifest.Part, len(g.parts))
	for i, p := range g.parts {
		uri := m.fileName("part", int64(p.number), ".m4s")
		parts[i] = manifest.Part{URI: uri, Duration: p.duration, IsIndependent: p.key}
	}
	return parts
}

// initName returns the URI of a segment's init segment, or "" if it needs none.
func (m *Muxer) initName(g *segment) string {
	if isPacked(g.init) {
		return ""
	}
	return m.fileName("init", int64(g.initNumber), ".mp4")
}

// fileName returns the URI of an init segment, segment or part.
func (m *Muxer) fileName(kind string, number int64, extension string) string {
	digits := strconv.AppendInt(make([]byte, 0, 20), number, 10)
	return Prefix + m.id + "_" + kind + string(digits) + extension + m.query()
}

func (m *Muxer) query() string {
	if m.opt.Query == "" {
		return ""
	}
	return "?" + strings.ReplaceAll(m.opt.Query, `"`, "%22")
}

// renderMultivariant returns the multivariant playlist. Players need to load it only once per muxer.
//
// EXT-X-INDEPENDENT-SEGMENTS would cover all future segments. Only audio can promise that, since the next GOP of any
// video may outgrow the target duration.
func (m *Muxer) renderMultivariant(s *playlistSnapshot, name string) []byte {
	head := s.segments[len(s.segments)-1].init
	v := manifest.Variant{AverageBandwidth: s.rates.averageBandwidth, URI: name + m.query()}
	v.Codecs, v.Bandwidth = codecString(head), s.rates.peakBandwidth
	if head.HasVideo() {
		format := bmff.VideoFormatOf(head.Bytes)
		v.Video = manifest.NewVideo(head.Width, head.Height, head.Bytes, format.FrameRate(s.rates.frameRate))
		v.Video.Range = format.Range()
	}
	p := manifest.MultivariantPlaylist{Variants: []manifest.Variant{v}, IsIndependent: v.Video == nil}
	return p.AppendHLS(nil)
}
