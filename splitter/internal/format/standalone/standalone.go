// Package standalone runs one packager on RTP packets that come from no flow. It is behind the released constructors
// mp4.New, mpegts.New and radio.New.
package standalone

import (
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// A Reader reads frames for one packager, on a timeline that starts at frames.TimelineStart.
type Reader struct {
	*frames.Reader
	PacketReader
	Lead     media.Track               // the packager's first track
	Timeline frames.TimestampUnwrapper // of Lead
}

// A PacketReader provides RTP packets. With several tracks, it needs the method Align of mp4.PacketReader too.
type PacketReader interface {
	Packet() (pkt []byte, track int)
}

// NewReader returns a reader that passes the frames of src to sink.
func NewReader(src PacketReader, sink frames.Sink) *Reader {
	r := &Reader{Lead: sink.Tracks()[0], PacketReader: src}
	r.Reader = frames.NewReader(r, sink)
	return r
}

// PTS implements frames.Source.
func (r *Reader) PTS(ts uint32, track int) time.Duration {
	lead := &r.Lead
	if track != lead.ID {
		ts = r.PacketReader.(interface{ Align(uint32, int, int) uint32 }).Align(ts, track, lead.ID)
	}
	if track == lead.ID || lead.Kind != media.Video { // a leading audio track may have no packets
		at, _ := r.Timeline.Advance(ts, lead.ClockRate, 0)
		return media.Time(at, lead.ClockRate)
	}
	return media.Time(r.Timeline.Unwrap(ts), lead.ClockRate)
}
