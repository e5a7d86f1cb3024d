package hls

import (
	"fmt"
	"strings"
	"time"

	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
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
	s.rates, s.low, s.ended = m.rates, m.renderPlaylist(s, true), m.isSealed
	if n := len(old.segments); n > 0 && old.segments[n-1].number == m.segments[len(m.segments)-1].number {
		s.plain = old.plain
	} else {
		s.plain = m.renderPlaylist(s, false)
	}
	m.current.Store(s)
	close(old.next)
}

// renderPlaylist returns a media playlist, with parts if low is set.
func (m *Muxer) renderPlaylist(s *playlistSnapshot, low bool) []byte {
	n := len(s.segments) - 1
	low = low && !isPacked(s.segments[n].init)
	first := &s.segments[n-s.listed]
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:%d\n", m.continuity.Segment)
	if low {
		part := m.continuity.Part.Seconds()
		fmt.Fprintf(&b, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=%.3f\n", 3*part)
		fmt.Fprintf(&b, "#EXT-X-PART-INF:PART-TARGET=%.3f\n", part)
	}
	fmt.Fprintf(&b, "#EXT-X-MEDIA-SEQUENCE:%d\n#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", first.number, first.discontinuities)
	var length time.Duration
	for i := range s.segments {
		length += s.segments[i].duration
	}
	for i := range s.segments {
		g := &s.segments[i]
		length -= g.duration // now the time from g's end to the live edge
		if g.number < first.number || i == n && (!low || len(g.parts) == 0) {
			continue
		}
		m.writeSegmentTags(&b, g, first, i)
		if low && length < 3*time.Duration(m.continuity.Segment)*time.Second {
			m.writeParts(&b, g)
		}
		if i < n {
			fmt.Fprintf(&b, "#EXTINF:%.5f,\n%s\n", g.duration.Seconds(), m.fileName("seg", g.number, g.extension()))
		}
	}
	if low {
		fmt.Fprintf(&b, "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"%s\"\n", m.fileName("part", int64(m.partCount), ".m4s"))
	}
	return []byte(b.String())
}

// writeSegmentTags writes the discontinuity, map and date tags that precede segment g, which has index i.
func (m *Muxer) writeSegmentTags(b *strings.Builder, g, first *segment, i int) {
	var before segment
	if g != first {
		before = m.segments[i-1]
		if g.discontinuities != before.discontinuities {
			b.WriteString("#EXT-X-DISCONTINUITY\n")
		}
	}
	if g.init != before.init && !isPacked(g.init) {
		fmt.Fprintf(b, "#EXT-X-MAP:URI=\"%s\"\n", m.fileName("init", int64(g.initNumber), ".mp4"))
	}
	fmt.Fprintf(b, "#EXT-X-PROGRAM-DATE-TIME:%s\n", g.date.Add(g.start).UTC().Format("2006-01-02T15:04:05.000Z"))
}

func (m *Muxer) writeParts(b *strings.Builder, g *segment) {
	for i := range g.parts {
		p := &g.parts[i]
		key := ""
		if p.key {
			key = ",INDEPENDENT=YES"
		}
		fmt.Fprintf(b, "#EXT-X-PART:DURATION=%.5f,URI=\"%s\"%s\n", p.duration.Seconds(),
			m.fileName("part", int64(p.number), ".m4s"), key)
	}
}

// fileName returns the URI of an init segment, segment or part.
func (m *Muxer) fileName(kind string, number int64, extension string) string {
	return fmt.Sprintf("%s%s_%s%d%s%s", Prefix, m.id, kind, number, extension, m.query())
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
	attrs := fmt.Sprintf("BANDWIDTH=%d,AVERAGE-BANDWIDTH=%d,CODECS=\"%s\"", s.rates.peakBandwidth,
		s.rates.averageBandwidth, codecString(head))
	independent := "#EXT-X-INDEPENDENT-SEGMENTS\n"
	if head.Width > 0 {
		independent = ""
		video := bmff.VideoFormatOf(head.Bytes)
		attrs += fmt.Sprintf(",RESOLUTION=%s,FRAME-RATE=%.3f",
			codec.DisplayOf(head.Width, head.Height, head.Bytes).Resolution(), video.FrameRate(s.rates.frameRate))
		if name := video.Range(); name != "" {
			attrs += ",VIDEO-RANGE=" + name
		}
	}
	return []byte("#EXTM3U\n#EXT-X-VERSION:6\n" + independent + "#EXT-X-STREAM-INF:" + attrs + "\n" + name +
		m.query() + "\n")
}
