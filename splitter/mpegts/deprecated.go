package mpegts

import (
	"iter"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// An ElementaryStream is a Stream whose times are in ticks.
//
// Deprecated: Use [Stream].
type ElementaryStream struct {
	Codec  rtp.Codec                 // for video
	Sound  *frames.AudioDepacketizer // audio configuration; nil for video
	Rate   int                       // clock rate of the frames' times
	Frames []Frame                   // in decode order
}

// A Frame is a video or audio frame of an ElementaryStream.
//
// Deprecated: Use the frames of a [Stream].
type Frame struct {
	Data           []byte
	Decoded, Shown int64 // DTS and PTS
	Ticks          int   // audio duration; 0 for video
	Key            bool
}

// NALUnits iterates over the NAL units of a video frame.
func (f *Frame) NALUnits() iter.Seq[[]byte] { return codec.NALUnits(f.Data) }

// Read is like ReadMain, with times in ticks.
//
// Deprecated: Use [ReadMain].
func Read(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	return inTicks(ReadMain(near, pieces...))
}

// ReadPackedAudio is like ReadPacked, with times in ticks.
//
// Deprecated: Use [ReadPacked].
func ReadPackedAudio(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	return inTicks(ReadPacked(near, pieces...))
}

func inTicks(streams []Stream, err error) (all []ElementaryStream, _ error) {
	for _, s := range streams {
		x := ElementaryStream{s.Codec.RTP(), frames.NewAudioDepacketizer(new(mediaSection(s.Track))), s.ClockRate, nil}
		for _, f := range s.Frames {
			ticks := int(s.Ticks(f.Duration))
			x.Frames = append(x.Frames, Frame{f.Data, s.Ticks(f.DTS), s.Ticks(f.PTS), ticks, f.IsKey})
		}
		all = append(all, x)
	}
	return all, err
}

// A FrameTime holds a frame's DTS (Decoded) and PTS (Shown).
//
// Deprecated: Use [Demuxer.Times].
type FrameTime struct{ Decoded, Shown time.Duration }

// Now is like Times.
//
// Deprecated: Use [Demuxer.Times].
func (d *Demuxer) Now() FrameTime { return FrameTime{d.dts, d.pts} }

// Entrance is the former name of KeyframeGate.
//
// Deprecated: Use [KeyframeGate].
type Entrance = KeyframeGate

// Strand is the former name of ElementaryStream.
//
// Deprecated: Use [Stream].
type Strand = ElementaryStream

// Moment is the former name of FrameTime.
//
// Deprecated: Use [Demuxer.Times].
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
// Deprecated: Use [ReadPacked].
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
