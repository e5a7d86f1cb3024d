package mpegts

import (
	"iter"
	"slices"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// An ElementaryStream holds the frames of one track in part of a stored transport stream.
type ElementaryStream struct {
	Codec  rtp.Codec                 // for video
	Sound  *frames.AudioDepacketizer // audio configuration; nil for video
	Rate   int                       // clock rate of the frames' times
	Frames []Frame                   // in decode order
}

// A Frame is a video or audio frame. Decoded and Shown are its DTS and PTS, unwrapped.
type Frame struct {
	Data           []byte // for video, NAL units, each after its four-byte length; see Read for AAC
	Decoded, Shown int64
	Ticks          int  // audio duration; 0 for video, which lasts until the next frame
	Key            bool // a player can start here
}

// Read demultiplexes consecutive pieces of a stored transport stream, which must include its PAT and PMT. It returns
// the first track of each codec in the first program with video, video tracks first, and skips damaged data. If near is
// positive, timestamps are unwrapped to be closest to it, in 90 kHz ticks. From a change of the AAC configuration on,
// frames keep their ADTS header.
func Read(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	r := frameCollector{streams: map[*streamFormat]*ElementaryStream{}}
	r.near, r.onPES = near, r.consume
	r.psi.find(pieces...) // in advance, because frames may precede the PMT
	r.selectTracks()      //nolint:errcheck // cannot fail before there are tracks
	for _, ts := range pieces {
		if err := r.Demux(ts); err != nil {
			return nil, err
		}
	}
	r.finishAll()
	var all []ElementaryStream
	for _, media := range []string{"video", "audio"} {
		for _, t := range r.tracks {
			if s := r.streams[t.format]; s != nil && len(s.Frames) > 0 && t.format.media == media && s.describe(t) {
				all = append(all, *s)
				delete(r.streams, t.format)
			}
		}
	}
	if len(all) == 0 {
		return nil, ErrNoSupportedTracks
	}
	return all, nil
}

// PSIPackets returns the PAT and PMT packets of ts that Read needs to select a program, or nil if ts does not have
// enough.
func PSIPackets(ts []byte) (packets []byte) {
	var t psiParser
	return t.find(ts)
}

// A frameCollector collects the frames that a Demuxer finds, for Read.
type frameCollector struct {
	Demuxer
	streams map[*streamFormat]*ElementaryStream
}

// describe sets the stream's rate and audio configuration from its track, and reports whether the stream is usable.
func (s *ElementaryStream) describe(t *demuxTrack) bool {
	if s.Rate = int(t.rate); t.format.media == "video" {
		return true
	}
	t.hasFrames = true
	d, err := describe([]*demuxTrack{t})
	if err == nil {
		s.Sound = frames.NewAudioDepacketizer(&d.Media[0])
	}
	return s.Sound != nil
}

func (r *frameCollector) consume(t *demuxTrack, unit []byte, at int64, hasPTS bool) {
	first := slices.IndexFunc(r.tracks, t.hasSameCodec)
	if r.tracks[first] != t {
		return // another language
	}
	s := r.streams[t.format]
	if s == nil {
		s = &ElementaryStream{Codec: t.format.codec}
		r.streams[t.format] = s
	}
	if t.format.media == "video" {
		s.addVideo(t, unit, at, hasPTS)
		return
	}
	s.addAudio(t, unit, at, hasPTS)
}

// defaultFrameTicks is the assumed duration of a video frame without a PTS, in 90 kHz ticks.
const defaultFrameTicks = 90000 / 25

// addVideo adds a video PES payload. With a PTS or an access unit delimiter it starts a new frame; otherwise it
// continues the previous one.
func (s *ElementaryStream) addVideo(t *demuxTrack, unit []byte, at int64, hasPTS bool) {
	n := len(s.Frames)
	f := Frame{Data: make([]byte, 0, len(unit)+32), Shown: at, Decoded: at - t.ptsOffset()}
	if !hasPTS {
		if n == 0 {
			return
		}
		before, step := s.Frames[n-1], int64(defaultFrameTicks)
		if n > 1 {
			step = max(1, before.Decoded-s.Frames[n-2].Decoded)
		}
		f.Decoded, f.Shown = before.Decoded+step, before.Decoded+step
	}
	begins := f.add(t.format.codec, unit, t.truncated)
	if !hasPTS && !begins {
		before := &s.Frames[n-1]
		before.Data = append(before.Data, f.Data...)
		return
	}
	if len(f.Data) > 0 {
		s.Frames = append(s.Frames, f)
	}
}

// add appends the NAL units of an Annex B stream, except delimiters and filler data. It reports whether there was a
// delimiter.
func (f *Frame) add(c rtp.Codec, data []byte, truncated bool) (begins bool) {
	for {
		var unit []byte
		if unit, data = codec.CutAnnexB(data, truncated); unit == nil {
			return begins
		}
		if len(unit) < 2 {
			continue // damaged
		}
		switch {
		case codec.IsDelimiter(c, unit):
			begins = true
		case !codec.IsFiller(c, unit):
			f.Key = f.Key || c.IsRandomAccess(unit)
			f.Data = codec.AppendNAL(f.Data, unit)
		}
	}
}

// ptsOffset returns PTS minus DTS of the current PES packet (§2.4.3.6), or 0 if the DTS is absent or implausible.
func (t *demuxTrack) ptsOffset() int64 {
	b := t.pes
	if b[7]>>6 != 3 || b[8] < 10 {
		return 0
	}
	if lag := (readTimestamp(b[9:]) - readTimestamp(b[14:])) << 31 >> 31; lag > 0 && lag < maxPTSJump {
		return lag
	}
	return 0
}

// readTimestamp decodes a 33-bit PTS or DTS field.
func readTimestamp(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}

// ReadPackedAudio is like Read for HLS packed audio: AAC, AC-3 or MPEG audio after an ID3 timestamp.
func ReadPackedAudio(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	b, at := codec.CutTimestampTags(slices.Concat(pieces...), 0)
	if near > 0 {
		at = codec.UnwrapPTS(at, near)
	}
	t := &demuxTrack{rate: 90000, format: unlabeledFormat}
	s := &ElementaryStream{}
	s.addAudio(t, b, at, true)
	if len(s.Frames) == 0 || !s.describe(t) {
		return nil, ErrNoSupportedTracks
	}
	return []ElementaryStream{*s}, nil
}

// NALUnits iterates over the NAL units of a video frame.
func (f *Frame) NALUnits() iter.Seq[[]byte] { return codec.NALUnits(f.Data) }
