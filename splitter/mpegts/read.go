package mpegts

import (
	"bytes"
	"iter"
	"slices"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// A Strand is what one track has in a piece of a stored transport stream.
type ElementaryStream struct {
	Codec  rtp.Codec                 // of pictures
	Sound  *frames.AudioDepacketizer // nil: these are pictures
	Rate   int                       // ticks per second of its frames
	Frames []Frame                   // in the order in which they are decoded
}

// A Frame is a picture or a frame of sound. Its times do not go round.
type Frame struct {
	Data           []byte // of pictures: units, each behind its length in four bytes
	Decoded, Shown int64
	Ticks          int  // how long it lasts; 0 for pictures, which last until the next one
	Key            bool // a player can begin with it
}

// Read takes pieces of a stored transport stream apart that follow each other, and have its tables: the first track of each codec of the
// first programme with pictures, those with pictures first. Times are those that are closest to near, in ticks of 90 kHz; 0: as they are.
// What is damaged is left out.
func Read(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	r := storedReader{streams: map[*streamFormat]*ElementaryStream{}}
	r.near, r.onPES = near, r.consume
	// Where programmes are missing it is known late which one is chosen: what comes before that is wanted, too.
	if t := (psiParser{}); len(pieces) > 0 && t.find(pieces[0]) != nil && len(t.present) < len(t.pmtPIDs) {
		r.psi = t
		r.selectTracks() //nolint:errcheck // there are no tracks yet that could become others
	}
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

// Tables are the packets of a transport stream that say which tracks it has, as far as Read has to know; nil: they have not come.
func PSIPackets(ts []byte) (packets []byte) {
	var t psiParser
	return t.find(ts)
}

// A reader gathers what a Demuxer finds.
type storedReader struct {
	Demuxer
	streams map[*streamFormat]*ElementaryStream
}

// describe reads what the first frames have said of sound.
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

func (r *storedReader) consume(t *demuxTrack, unit []byte, at int64, hasPTS bool) {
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

func (s *ElementaryStream) addAudio(t *demuxTrack, data []byte, at int64, hasPTS bool) {
	t.parseAudio(data, at, hasPTS, func(x *audioFrame) {
		s.Frames = append(s.Frames, Frame{bytes.Clone(x.data), t.pts, t.pts, x.ticks, true})
	})
}

// usual is how long a picture lasts of which nobody says it, in ticks of 90 kHz.
const defaultFrameTicks = 90000 / 25

// picture takes a unit, which is a picture if it has a time. Else it goes on with the one before, or is the next one if it says so.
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

// add appends units, but those that only say where a picture begins or fill it up. begins reports whether there was one that does.
func (f *Frame) add(c rtp.Codec, data []byte, truncated bool) (begins bool) {
	for {
		var unit []byte
		if unit, data = codec.CutAnnexB(data, truncated); unit == nil {
			return begins
		}
		if len(unit) < 2 {
			continue // it is damaged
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

// lag is how much later than decoded the unit is shown (§2.4.3.6). One that makes no sense is none.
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

// stampOf reads a time of 33 bits.
func readTimestamp(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}

// ReadSound is Read for a file of AAC, AC-3 or MPEG audio alone, which says when it begins.
func ReadPackedAudio(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	b, at := codec.CutTimestampTags(slices.Concat(pieces...), 0)
	if near > 0 {
		at = codec.UnwrapPTS(at, near)
	}
	t := &demuxTrack{rate: 90000, format: sniffAudio(b)}
	if t.format == nil {
		return nil, ErrNoSupportedTracks
	}
	s := &ElementaryStream{}
	s.addAudio(t, b, at, true)
	if len(s.Frames) == 0 || !s.describe(t) {
		return nil, ErrNoSupportedTracks
	}
	return []ElementaryStream{*s}, nil
}

// Units are those of a picture.
func (f *Frame) NALUnits() iter.Seq[[]byte] { return codec.NALUnits(f.Data) }
