package mpegts

import (
	"iter"
	"time"
)

// Entrance is the former name of KeyframeGate.
//
// Deprecated: Use [KeyframeGate].
type Entrance = KeyframeGate

// Strand is the former name of ElementaryStream.
//
// Deprecated: Use [ElementaryStream].
type Strand = ElementaryStream

// Moment is the former name of FrameTime.
//
// Deprecated: Use [FrameTime].
type Moment = FrameTime

// Alone is the former name of DemuxPackedAudio.
//
// Deprecated: Use [Demuxer.DemuxPackedAudio].
func (d *Demuxer) Alone(b []byte, near int64) error { return d.DemuxPackedAudio(b, near) }

// Take is the former name of Demux.
//
// Deprecated: Use [Demuxer.Demux].
func (d *Demuxer) Take(b []byte) error { return d.Demux(b) }

// Take is the former name of Filter.
//
// Deprecated: Use [KeyframeGate.Filter].
func (e *KeyframeGate) Take(ts []byte, now time.Time) ([]byte, error) { return e.Filter(ts, now) }

// Mark is the former name of MarkRandomAccess.
//
// Deprecated: Use [KeyframeGate.MarkRandomAccess].
func (e *KeyframeGate) Mark(p []byte) { e.MarkRandomAccess(p) }

// Found is the former name of HasProgram.
//
// Deprecated: Use [KeyframeGate.HasProgram].
func (e *KeyframeGate) Found() bool { return e.HasProgram() }

// HasSound is the former name of HasAudio.
//
// Deprecated: Use [HasAudio].
func HasSound(ts []byte) bool { return HasAudio(ts) }

// ReadSound is the former name of ReadPackedAudio.
//
// Deprecated: Use [ReadPackedAudio].
func ReadSound(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	return ReadPackedAudio(near, pieces...)
}

// Tables is the former name of PSIPackets.
//
// Deprecated: Use [PSIPackets].
func Tables(ts []byte) (packets []byte) { return PSIPackets(ts) }

// ErrOther is the former name of ErrTracksChanged.
//
// Deprecated: Use [ErrTracksChanged].
var ErrOther = ErrTracksChanged

// ErrNone is the former name of ErrNoSupportedTracks.
//
// Deprecated: Use [ErrNoSupportedTracks].
var ErrNone = ErrNoSupportedTracks

// Units is the former name of NALUnits.
//
// Deprecated: Use [Frame.NALUnits].
func (f *Frame) Units() iter.Seq[[]byte] { return f.NALUnits() }

// Source is the former name of PacketReader.
//
// Deprecated: Use [PacketReader].
type Source = PacketReader

// StartFilter is the former name of KeyframeGate.
//
// Deprecated: Use [KeyframeGate].
type StartFilter = KeyframeGate

// Burst is the former name of PacketBurst.
//
// Deprecated: Use [PacketBurst].
type Burst = PacketBurst
