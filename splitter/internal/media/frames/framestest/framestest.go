// Package framestest feeds a packager with RTP packets that come from no flow.
package framestest

import (
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A PacketReader provides RTP packets.
type PacketReader interface {
	// Packet returns the next packet and its track index, or nil if there is none yet.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
}

// A Reader reads frames for one packager, on a timeline that starts at frames.TimelineStart.
type Reader struct {
	reader *frames.Reader
	source *source
}

// NewReader returns a reader that passes the frames of src to sink.
func NewReader(src PacketReader, sink frames.Sink) *Reader {
	s := &source{PacketReader: src, lead: sink.Tracks()[0]}
	return &Reader{frames.NewReader(s, sink), s}
}

// Work calls [frames.Reader.Work].
func (r *Reader) Work(limit int) (more bool) { return r.reader.Work(limit) }

// Errors calls [frames.Reader.Errors].
func (r *Reader) Errors() []error { return r.reader.Errors() }

// DateOf returns the capture time of a PTS, given a function that dates the timestamps of a track.
func (r *Reader) DateOf(pts time.Duration, date func(ts uint32, track int) time.Time) time.Time {
	lead, timeline := &r.source.lead, &r.source.timeline
	return date(timeline.Last, lead.ID).Add(pts - rtp.Duration(timeline.At, lead.ClockRate))
}

type source struct {
	PacketReader
	lead     media.Track               // the packager's first track
	timeline frames.TimestampUnwrapper // of lead
}

// PTS implements frames.Source.
func (s *source) PTS(ts uint32, track int) time.Duration {
	lead := &s.lead
	if track != lead.ID {
		ts = s.Align(ts, track, lead.ID)
	}
	if track == lead.ID || lead.Kind != media.Video { // a leading audio track may have no packets
		at, _ := s.timeline.Advance(ts, lead.ClockRate, 0)
		return media.Time(at, lead.ClockRate)
	}
	return media.Time(s.timeline.Unwrap(ts), lead.ClockRate)
}
