package manifest

import (
	"fmt"
	"strconv"
	"time"
)

const playlistHeader = "#EXTM3U\n#EXT-X-VERSION:6\n"

// A MultivariantPlaylist lists the variants of a stream.
type MultivariantPlaylist struct {
	Variants      []Variant
	IsIndependent bool // every segment, also a future one, starts with a keyframe
}

// A Variant is a rendition with its media playlist.
type Variant struct {
	Rendition
	AverageBandwidth int64
	URI              string
}

// AppendHLS appends the playlist to b.
func (p *MultivariantPlaylist) AppendHLS(b []byte) []byte {
	b = append(b, playlistHeader...)
	if p.IsIndependent {
		b = append(b, "#EXT-X-INDEPENDENT-SEGMENTS\n"...)
	}
	for _, v := range p.Variants {
		b = fmt.Appendf(b, "#EXT-X-STREAM-INF:BANDWIDTH=%d,AVERAGE-BANDWIDTH=%d,CODECS=%q",
			v.Bandwidth, v.AverageBandwidth, v.Codecs)
		if v.Video != nil {
			b = v.Video.appendHLS(b)
		}
		b = fmt.Appendf(b, "\n%s\n", v.URI)
	}
	return b
}

func (v *Video) appendHLS(b []byte) []byte {
	b = fmt.Appendf(b, ",RESOLUTION=%s", v.Display.Resolution())
	if v.FrameRate >= 0.001 { // otherwise it is a still image
		b = fmt.Appendf(b, ",FRAME-RATE=%.3f", v.FrameRate)
	}
	if v.Range != "" {
		b = fmt.Appendf(b, ",VIDEO-RANGE=%s", v.Range)
	}
	return b
}

// A MediaPlaylist lists the segments of one rendition.
type MediaPlaylist struct {
	TargetDuration time.Duration // whole seconds
	PartTarget     time.Duration // 0 for a playlist without low latency
	MediaSequence  int64
	// DiscontinuitySequence is nil for a playlist that never has a discontinuity.
	DiscontinuitySequence *int64
	IsVOD                 bool
	Start                 time.Duration // where players start; 0 leaves it to them
	Init                  string        // URI of the first init segment; empty for packed audio
	Segments              []Segment
	PreloadHint           string // URI of the next part
}

// A Segment is a media segment of a playlist.
type Segment struct {
	URI             string // empty while the segment is incomplete
	Duration        time.Duration
	Date            time.Time // may be zero
	IsDiscontinuity bool
	Init            string // URI of its init segment, if that differs from the previous one
	Parts           []Part
}

// A Part is a partial segment.
type Part struct {
	URI           string
	Duration      time.Duration
	IsIndependent bool
}

// AppendHLS appends the playlist to b.
func (p *MediaPlaylist) AppendHLS(b []byte) []byte {
	b = fmt.Appendf(b, playlistHeader+"#EXT-X-TARGETDURATION:%d\n", p.TargetDuration/time.Second)
	if part := p.PartTarget.Seconds(); part > 0 {
		b = fmt.Appendf(b, "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=%.3f\n", 3*part)
		b = fmt.Appendf(b, "#EXT-X-PART-INF:PART-TARGET=%.3f\n", part)
	}
	b = fmt.Appendf(b, "#EXT-X-MEDIA-SEQUENCE:%d\n", p.MediaSequence)
	if p.DiscontinuitySequence != nil {
		b = fmt.Appendf(b, "#EXT-X-DISCONTINUITY-SEQUENCE:%d\n", *p.DiscontinuitySequence)
	}
	if p.IsVOD {
		b = append(b, "#EXT-X-PLAYLIST-TYPE:VOD\n"...)
	}
	b = appendMap(b, p.Init)
	if p.Start > 0 {
		b = fmt.Appendf(b, "#EXT-X-START:TIME-OFFSET=%.3f,PRECISE=YES\n", p.Start.Seconds())
	}
	for i := range p.Segments {
		b = p.Segments[i].appendHLS(b)
	}
	if p.PreloadHint != "" {
		b = appendStrings(b, `#EXT-X-PRELOAD-HINT:TYPE=PART,URI="`, p.PreloadHint, "\"\n")
	}
	if p.IsVOD {
		b = append(b, "#EXT-X-ENDLIST\n"...)
	}
	return b
}

func (s *Segment) appendHLS(b []byte) []byte {
	if s.IsDiscontinuity {
		b = append(b, "#EXT-X-DISCONTINUITY\n"...)
	}
	b = appendMap(b, s.Init)
	if !s.Date.IsZero() {
		b = append(b, "#EXT-X-PROGRAM-DATE-TIME:"...)
		b = append(appendDate(b, s.Date), '\n')
	}
	for _, p := range s.Parts {
		b = appendDuration(b, "#EXT-X-PART:DURATION=", p.Duration)
		b = appendStrings(b, `,URI="`, p.URI, `"`)
		if p.IsIndependent {
			b = append(b, ",INDEPENDENT=YES"...)
		}
		b = append(b, '\n')
	}
	if s.URI != "" {
		b = appendDuration(b, "#EXTINF:", s.Duration)
		b = appendStrings(b, ",\n", s.URI, "\n")
	}
	return b
}

func appendMap(b []byte, uri string) []byte {
	if uri == "" {
		return b
	}
	return appendStrings(b, `#EXT-X-MAP:URI="`, uri, "\"\n")
}

func appendDuration(b []byte, tag string, d time.Duration) []byte {
	return strconv.AppendFloat(append(b, tag...), d.Seconds(), 'f', 5, 64)
}

func appendStrings(b []byte, all ...string) []byte {
	for _, s := range all {
		b = append(b, s...)
	}
	return b
}
