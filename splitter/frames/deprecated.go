package frames

import (
	"weir/proxy/prefetch"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
)

// An AccessUnit is one video frame, as [VideoDepacketizer.Depacketize] returns it. Its times are in ticks.
type AccessUnit struct {
	Data []byte       // an MP4 sample: for H.264 and H.265, NAL units after their four-byte lengths
	Look *VideoParams // the pointer changes when the parameter sets do
	Key  bool         // a decoder can start here
	Away bool         // a timeline gap precedes it, as after a source outage

	// IntraRefresh qualifies Key: the frame is only a recovery point, and the picture is complete some frames later.
	IntraRefresh bool

	Shown, Decoded int64 // PTS and DTS
	Lasts          int64 // duration; before a gap, that of the previous frame
}

// Depacketize is like Push, with times in ticks.
func (v *VideoDepacketizer) Depacketize(pkt []byte) (done *AccessUnit) {
	f := v.Push(pkt)
	if f == nil {
		return nil
	}
	return &AccessUnit{
		Data: f.Data, Look: f.Video, Key: f.IsKey, Away: f.IsAfterGap, IntraRefresh: f.IsIntraRefresh,
		Shown: codec.Ticks(f.PTS, v.Rate), Decoded: codec.Ticks(f.DTS, v.Rate), Lasts: codec.Ticks(f.Duration, v.Rate),
	}
}

// NewMPEG2Depacketizer returns a depacketizer for an MPEG-1 or MPEG-2 video track, and nil for any other.
func NewMPEG2Depacketizer(m *sdp.Media) *VideoDepacketizer {
	if t := media.TrackOf(m, 0); t.Codec == media.MPEG2Video {
		return newVideoDepacketizer(&t)
	}
	return nil
}

// Picture is the former name of AccessUnit.
//
// Deprecated: Use [AccessUnit].
type Picture = AccessUnit

// Pictures is the former name of VideoDepacketizer.
//
// Deprecated: Use [VideoDepacketizer].
type Pictures = VideoDepacketizer

// Sounds is the former name of AudioDepacketizer.
//
// Deprecated: Use [AudioDepacketizer].
type Sounds = AudioDepacketizer

// Writer is the former name of Packetizer.
//
// Deprecated: Use [Packetizer].
type Writer = Packetizer

// Voice is the former name of AudioCodec.
//
// Deprecated: Use [AudioCodec].
type Voice = AudioCodec

// Look is the former name of VideoParams.
//
// Deprecated: Use [VideoParams].
type Look = VideoParams

// Kind is the former name of NALType.
//
// Deprecated: Use [NALType].
func Kind(codec rtp.Codec, first byte) byte { return NALType(codec, first) }

// TelevisionOf is the former name of NewMPEG2Depacketizer.
//
// Deprecated: Use [NewMPEG2Depacketizer].
func TelevisionOf(m *sdp.Media) *VideoDepacketizer { return NewMPEG2Depacketizer(m) }

// PicturesOf is the former name of NewVideoDepacketizer.
//
// Deprecated: Use [NewVideoDepacketizer].
func PicturesOf(m *sdp.Media) *VideoDepacketizer { return NewVideoDepacketizer(m) }

// SoundsOf is the former name of NewAudioDepacketizer.
//
// Deprecated: Use [NewAudioDepacketizer].
func SoundsOf(m *sdp.Media) *AudioDepacketizer { return NewAudioDepacketizer(m) }

// LookOf is the former name of ParseVideoParams.
//
// Deprecated: Use [ParseVideoParams].
func LookOf(codec rtp.Codec, sets [][]byte) (*VideoParams, error) {
	return ParseVideoParams(codec, sets)
}

// Of is the former name of Unwrap.
//
// Deprecated: Use [TimestampUnwrapper.Unwrap].
func (t *TimestampUnwrapper) Of(ts uint32) int64 { return t.Unwrap(ts) }

// Move is the former name of Advance.
//
// Deprecated: Use [TimestampUnwrapper.Advance].
func (t *TimestampUnwrapper) Move(ts uint32, rate int, limit int64) (at int64, contiguous bool) {
	return t.Advance(ts, rate, limit)
}

// Header is the former name of AudioHeader.
//
// Deprecated: Use [AudioHeader].
type Header = AudioHeader

// MaxLag is the former name of MaxReorderDepth.
//
// Deprecated: Use [MaxReorderDepth].
const MaxLag = MaxReorderDepth

// ErrSets is the former name of ErrNoParameterSets.
//
// Deprecated: Use [ErrNoParameterSets].
var ErrSets = ErrNoParameterSets

// Usual is the former name of FrameDuration.
//
// Deprecated: Use [VideoDepacketizer.FrameDuration].
func (v *VideoDepacketizer) Usual() int64 { return v.FrameDuration() }

// Take is the former name of Depacketize.
//
// Deprecated: Use [VideoDepacketizer.Depacketize].
func (v *VideoDepacketizer) Take(pkt []byte) (done *AccessUnit) { return v.Depacketize(pkt) }

// Take is the former name of Depacketize.
//
// Deprecated: Use [AudioDepacketizer.Depacketize].
func (s *AudioDepacketizer) Take(pkt []byte, put func(frame []byte, ts uint32, ticks int)) {
	s.Depacketize(pkt, put)
}

// Unit is the former name of WriteNAL.
//
// Deprecated: Use [Packetizer.WriteNAL].
func (p *Packetizer) Unit(codec rtp.Codec, unit []byte, ts uint32, last bool, emit func(pkt []byte)) {
	p.WriteNAL(codec, unit, ts, last, emit)
}

// Frame is the former name of WriteAudio.
//
// Deprecated: Use [Packetizer.WriteAudio].
func (p *Packetizer) Frame(audioCodec AudioCodec, frame []byte, ts uint32, emit func(pkt []byte)) {
	p.WriteAudio(audioCodec, frame, ts, emit)
}

// Origin is the former name of TimelineStart.
//
// Deprecated: Use [TimelineStart].
const Origin = TimelineStart

// Deprecated: ListState does nothing.
func (*Packetizer) ListState(*prefetch.List) {}

// Deprecated: ListState does nothing.
func (*Reader) ListState(*prefetch.List) {}
