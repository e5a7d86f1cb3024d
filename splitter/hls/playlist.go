package hls

import (
	"fmt"
	"strings"
	"time"
)

// Names of playlists, beside those that viewers are told of.
const (
	LowLatencyPlaylist = "weir_low.m3u8"   // with parts
	StandardPlaylist   = "weir_plain.m3u8" // the same segments without
	Prefix             = "weir_"           // of all names but those that viewers are told of
)

// A state is what players may ask for at a time. It never changes.
type state struct {
	segments []segment // the last one is open
	listed   int       // complete ones that are listed
	low      []byte
	plain    []byte
	ended    bool          // nothing comes any more
	next     chan struct{} // closed when there is another one
}

// newest is the last part that is listed, by its segment and its place in that.
func (s *state) newest() (number int64, partIndex int) {
	open := &s.segments[len(s.segments)-1]
	if len(open.parts) > 0 {
		return open.number, len(open.parts) - 1
	}
	return open.number - 1, len(s.segments[len(s.segments)-2].parts) - 1
}

// show lists what there is, and wakes those who wait for it.
func (m *Muxer) publish() {
	old := m.current.Load()
	s := &state{segments: append([]segment(nil), m.segments...), listed: m.listed, next: make(chan struct{})}
	s.low = m.renderPlaylist(s, true)
	if n := len(old.segments); n > 0 && old.segments[n-1].number == m.segments[len(m.segments)-1].number {
		s.plain = old.plain
	} else {
		s.plain = m.renderPlaylist(s, false)
	}
	m.current.Store(s)
	close(old.next)
}

// list writes a media playlist.
func (m *Muxer) renderPlaylist(s *state, low bool) []byte {
	n := len(s.segments) - 1
	low = low && !isPacked(s.segments[n].init)
	first := &s.segments[n-s.listed]
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:%d\n", m.continuity.Segment)
	if low {
		part := m.continuity.Part.Seconds()
		fmt.Fprintf(&b, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=%.3f\n#EXT-X-PART-INF:PART-TARGET=%.3f\n", 3*part, part)
	}
	fmt.Fprintf(&b, "#EXT-X-MEDIA-SEQUENCE:%d\n#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", first.number, first.discontinuities)
	var length time.Duration
	for i := range s.segments {
		length += s.segments[i].duration
	}
	for i := range s.segments {
		g := &s.segments[i]
		length -= g.duration // from its end to the live edge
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

// introduce writes what stands before a segment.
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
	fmt.Fprintf(b, "#EXT-X-PROGRAM-DATE-TIME:%s\n", m.date.Add(g.start).UTC().Format("2006-01-02T15:04:05.000Z"))
}

func (m *Muxer) writeParts(b *strings.Builder, g *segment) {
	for i := range g.parts {
		p := &g.parts[i]
		key := ""
		if p.key {
			key = ",INDEPENDENT=YES"
		}
		fmt.Fprintf(b, "#EXT-X-PART:DURATION=%.5f,URI=\"%s\"%s\n", p.duration.Seconds(), m.fileName("part", int64(p.number), ".m4s"), key)
	}
}

// name is what a file is called in playlists.
func (m *Muxer) fileName(kind string, number int64, extension string) string {
	return fmt.Sprintf("%s%s_%s%d%s%s", Prefix, m.id, kind, number, extension, m.query())
}

func (m *Muxer) query() string {
	if m.opt.Query == "" {
		return ""
	}
	return "?" + strings.ReplaceAll(m.opt.Query, `"`, "%22")
}

// variant writes the playlist that viewers are told of, which says what the stream needs. Of it one is enough for the
// life of the muxer.
func (m *Muxer) renderMultivariant(s *state, name string) []byte {
	head := s.segments[len(s.segments)-1].init
	attrs := fmt.Sprintf("BANDWIDTH=%d,AVERAGE-BANDWIDTH=%d,CODECS=\"%s\"", m.continuity.peakBandwidth, m.continuity.averageBandwidth, codecString(head))
	if head.Width > 0 {
		attrs += fmt.Sprintf(",RESOLUTION=%dx%d,FRAME-RATE=%.3f", head.Width, head.Height, m.continuity.frameRate)
	}
	return []byte("#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-INDEPENDENT-SEGMENTS\n#EXT-X-STREAM-INF:" + attrs + "\n" + name + m.query() + "\n")
}
