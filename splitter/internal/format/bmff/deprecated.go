package bmff

import (
	"time"

	"weir/splitter/frames"
	"weir/splitter/internal/format/media"
)

// A Sample is a video or audio frame, with its DTS, PTS and duration on the timeline that all tracks share.
type Sample struct {
	Track                 int // index in InitSegment.Tracks
	Decoded, Shown, Lasts time.Duration
	Data                  []byte // a slice of the segment
}

// Samples is like Frames.
func (seg *InitSegment) Samples(segment []byte) (all []Sample, err error) {
	frames, err := seg.Frames(segment)
	for _, f := range frames {
		all = append(all, Sample{f.Track, f.DTS, f.PTS, f.Duration, f.Data})
	}
	return all, err
}

// Packetize is like WriteFrame.
func (t *Track) Packetize(w *frames.Packetizer, s *Sample, emit func(pkt []byte)) {
	t.WriteFrame(w, &media.Frame{PTS: s.Shown, Data: s.Data}, emit)
}

// IsCompatible reports whether a player that was set up for track t can also play track o.
//
// Deprecated: Use CanFollow.
func (t *Track) IsCompatible(o *Track) bool {
	return t.About == o.About && (t.Type == "video" || t.Fmtp == o.Fmtp)
}

// Like is the former name of IsCompatible.
//
// Deprecated: Use [Track.IsCompatible].
func (t *Track) Like(o *Track) bool { return t.IsCompatible(o) }

// Stamp is the former name of Timestamp.
//
// Deprecated: Use [Track.Timestamp].
func (t *Track) Stamp(at time.Duration) uint32 { return t.Timestamp(at) }

// Writer is the former name of NewPacketizer.
//
// Deprecated: Use [Track.NewPacketizer].
func (t *Track) Writer(number int) *frames.Packetizer { return t.NewPacketizer(number) }

// Write is the former name of Packetize.
//
// Deprecated: Use [Track.Packetize].
func (t *Track) Write(w *frames.Packetizer, s *Sample, emit func(pkt []byte)) {
	t.Packetize(w, s, emit)
}
