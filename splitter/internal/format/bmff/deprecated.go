package bmff

import (
	"time"

	"weir/splitter/frames"
)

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
