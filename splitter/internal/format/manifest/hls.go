package manifest

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

const (
	playlistHeader = "#EXTM3U\n#EXT-X-VERSION:6\n"
	deltaHeader    = "#EXTM3U\n#EXT-X-VERSION:9\n"
)

// A MediaPlaylist lists the segments of one rendition.
type MediaPlaylist struct {
	TargetDuration time.Duration // whole seconds
	PartTarget     time.Duration // 0 for a playlist without low latency
	PartHoldBack   time.Duration
	MediaSequence  int64
	// DiscontinuitySequence is nil for a playlist that never has a discontinuity.
	DiscontinuitySequence *int64
	IsVOD                 bool
	IsEnded               bool          // a live playlist gets no more segments
	IsTS                  bool          // it has only what version 3 allows; see package hlsts
	IsEvent               bool          // segments are only ever added; ignored with IsVOD
	IsIndependent         bool          // every segment starts with a keyframe
	SkipUntil             time.Duration // offers delta updates that keep this much; not with PartTarget
	Skipped               int           // segments that a delta update leaves out before Segments
	Start                 time.Duration // where players start; 0 leaves it to them
	Init                  string        // URI of the first init segment; empty for packed audio and WebVTT
	Segments              []Segment
	PreloadHint           string // URI of the next part
	Splices               []Splice
	Reports               []RenditionReport
}

// A RenditionReport names the newest part in another low-latency playlist of the stream.
type RenditionReport struct {
	URI     string
	Segment int64
	Part    int
}

// A Segment is a media segment of a playlist.
type Segment struct {
	URI             string // empty while the segment is incomplete
	Duration        time.Duration
	Date            time.Time // may be zero
	IsDiscontinuity bool
	// MissedDiscontinuities are further ones before it, which other renditions have segments between.
	MissedDiscontinuities int
	IsGap                 bool   // it has no media, and players must not load it
	Init                  string // URI of its init segment, if that differs from the previous one
	Parts                 []Part
}

// A Part is a partial segment.
type Part struct {
	URI           string
	Duration      time.Duration
	IsIndependent bool
	IsGap         bool
}

// AppendHLS appends the playlist to b.
func (p *MediaPlaylist) AppendHLS(b []byte) []byte {
	header := playlistHeader
	if p.Skipped > 0 {
		header = deltaHeader
	} else if p.IsTS {
		header = tsHeader
	}
	b = fmt.Appendf(b, "%s#EXT-X-TARGETDURATION:%d\n", header, p.TargetDuration/time.Second)
	if p.SkipUntil > 0 {
		b = fmt.Appendf(b, "#EXT-X-SERVER-CONTROL:CAN-SKIP-UNTIL=%.3f\n", p.SkipUntil.Seconds())
	}
	if part := p.PartTarget.Seconds(); part > 0 {
		b = fmt.Appendf(b, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=%.3f\n", p.PartHoldBack.Seconds())
		if p.PartTarget%time.Millisecond > 0 {
			b = append(appendDuration(b, "#EXT-X-PART-INF:PART-TARGET=", p.PartTarget), '\n')
		} else {
			b = fmt.Appendf(b, "#EXT-X-PART-INF:PART-TARGET=%.3f\n", part)
		}
	}
	b = fmt.Appendf(b, "#EXT-X-MEDIA-SEQUENCE:%d\n", p.MediaSequence)
	if p.DiscontinuitySequence != nil {
		b = fmt.Appendf(b, "#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", *p.DiscontinuitySequence)
	}
	if p.IsVOD {
		b = append(b, "#EXT-X-PLAYLIST-TYPE:VOD\n"...)
	} else if p.IsEvent {
		b = append(b, "#EXT-X-PLAYLIST-TYPE:EVENT\n"...)
	}
	if p.IsIndependent {
		b = append(b, "#EXT-X-INDEPENDENT-SEGMENTS\n"...)
	}
	b = appendMap(b, p.Init)
	if p.Start > 0 {
		b = fmt.Appendf(b, "#EXT-X-START:TIME-OFFSET=%.3f,PRECISE=YES\n", p.Start.Seconds())
	}
	for i := range p.Splices {
		b = p.Splices[i].appendHLS(b)
	}
	if p.Skipped > 0 {
		b = fmt.Appendf(b, "#EXT-X-SKIP:SKIPPED-SEGMENTS=%d\n", p.Skipped)
	}
	for i := range p.Segments {
		b = p.Segments[i].appendHLS(b)
	}
	if p.PreloadHint != "" {
		b = appendStrings(b, `#EXT-X-PRELOAD-HINT:TYPE=PART,URI="`, p.PreloadHint, "\"\n")
	}
	for _, r := range p.Reports {
		b = fmt.Appendf(b, `#EXT-X-RENDITION-REPORT:URI="%s",LAST-MSN=%d,LAST-PART=%d`+"\n", r.URI, r.Segment, r.Part)
	}
	if p.IsVOD || p.IsEnded {
		b = append(b, "#EXT-X-ENDLIST\n"...)
	}
	return b
}

func (s *Segment) appendHLS(b []byte) []byte {
	if s.IsDiscontinuity {
		b = append(b, strings.Repeat("#EXT-X-DISCONTINUITY\n", 1+s.MissedDiscontinuities)...)
	}
	b = appendMap(b, s.Init)
	if !s.Date.IsZero() {
		b = append(b, "#EXT-X-PROGRAM-DATE-TIME:"...)
		b = append(appendDate(b, s.Date), '\n')
	}
	// The rounded parts must add up to the rounded segment, or hls.js waits for the rest of a subtitle segment for ever.
	var start time.Duration
	for _, p := range s.Parts {
		end := start + p.Duration
		b = appendDuration(b, "#EXT-X-PART:DURATION=", end.Round(DurationUnit)-start.Round(DurationUnit))
		start = end
		b = appendStrings(b, `,URI="`, p.URI, `"`)
		if p.IsIndependent {
			b = append(b, ",INDEPENDENT=YES"...)
		}
		if p.IsGap {
			b = append(b, ",GAP=YES"...)
		}
		b = append(b, '\n')
	}
	if s.IsGap {
		b = append(b, "#EXT-X-GAP\n"...)
	}
	if s.URI != "" {
		b = appendDuration(b, "#EXTINF:", s.Duration)
		b = appendStrings(b, ",\n", s.URI, "\n")
	}
	return b
}

// appendHLS appends the splice as a date range. Both ends of a break have the ID and the date of its start (RFC 8216
// §4.3.2.7.1).
func (s *Splice) appendHLS(b []byte) []byte {
	start := cmp.Or(s.Out, s)
	b = fmt.Appendf(b, `#EXT-X-DATERANGE:ID="splice-%d",START-DATE="%s"`, start.ID, appendDate(nil, start.Time))
	attribute := "CMD"
	if s.IsOut {
		attribute = "OUT"
	} else if s.IsIn {
		attribute = "IN"
	}
	if s.Out != nil {
		b = fmt.Appendf(b, ",DURATION=%.3f", s.Time.Sub(start.Time).Seconds())
	}
	if !s.IsIn && s.Duration > 0 {
		b = fmt.Appendf(b, ",PLANNED-DURATION=%.3f", s.Duration.Seconds())
	}
	return fmt.Appendf(b, ",SCTE35-%s=0x%X\n", attribute, s.Section)
}

func appendMap(b []byte, uri string) []byte {
	if uri == "" {
		return b
	}
	return appendStrings(b, `#EXT-X-MAP:URI="`, uri, "\"\n")
}

// DurationUnit is the precision of durations in a playlist.
const DurationUnit = 10 * time.Microsecond

func appendDuration(b []byte, tag string, d time.Duration) []byte {
	return strconv.AppendFloat(append(b, tag...), d.Seconds(), 'f', 5, 64)
}

func appendStrings(b []byte, all ...string) []byte {
	for _, s := range all {
		b = append(b, s...)
	}
	return b
}
