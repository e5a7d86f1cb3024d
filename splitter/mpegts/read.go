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
	r := reader{strands: map[*voice]*ElementaryStream{}}
	r.near, r.stored = near, r.take
	// Where programmes are missing it is known late which one is chosen: what comes before that is wanted, too.
	if t := (tables{}); len(pieces) > 0 && t.find(pieces[0]) != nil && len(t.there) < len(t.order) {
		r.tables = t
		r.choose() //nolint:errcheck // there are no tracks yet that could become others
	}
	for _, ts := range pieces {
		if err := r.Demux(ts); err != nil {
			return nil, err
		}
	}
	r.close()
	var all []ElementaryStream
	for _, media := range []string{"video", "audio"} {
		for _, t := range r.tracks {
			if s := r.strands[t.voice]; s != nil && len(s.Frames) > 0 && t.voice.media == media && s.describe(t) {
				all = append(all, *s)
				delete(r.strands, t.voice)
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
	var t tables
	return t.find(ts)
}

// A reader gathers what a Demuxer finds.
type reader struct {
	Demuxer
	strands map[*voice]*ElementaryStream
}

// describe reads what the first frames have said of sound.
func (s *ElementaryStream) describe(t *track) bool {
	if s.Rate = int(t.rate); t.voice.media == "video" {
		return true
	}
	t.came = true
	d, err := describe([]*track{t})
	if err == nil {
		s.Sound = frames.NewAudioDepacketizer(&d.Media[0])
	}
	return s.Sound != nil
}

func (r *reader) take(t *track, unit []byte, at int64, dated bool) {
	first := slices.IndexFunc(r.tracks, t.alike)
	if r.tracks[first] != t {
		return // another language
	}
	s := r.strands[t.voice]
	if s == nil {
		s = &ElementaryStream{Codec: t.voice.codec}
		r.strands[t.voice] = s
	}
	if t.voice.media == "video" {
		s.picture(t, unit, at, dated)
		return
	}
	s.sound(t, unit, at, dated)
}

func (s *ElementaryStream) sound(t *track, data []byte, at int64, dated bool) {
	t.hear(data, at, dated, func(x *sound) {
		s.Frames = append(s.Frames, Frame{bytes.Clone(x.data), t.now, t.now, x.ticks, true})
	})
}

// usual is how long a picture lasts of which nobody says it, in ticks of 90 kHz.
const usual = 90000 / 25

// picture takes a unit, which is a picture if it has a time. Else it goes on with the one before, or is the next one if it says so.
func (s *ElementaryStream) picture(t *track, unit []byte, at int64, dated bool) {
	n := len(s.Frames)
	f := Frame{Data: make([]byte, 0, len(unit)+32), Shown: at, Decoded: at - t.lag()}
	if !dated {
		if n == 0 {
			return
		}
		before, step := s.Frames[n-1], int64(usual)
		if n > 1 {
			step = max(1, before.Decoded-s.Frames[n-2].Decoded)
		}
		f.Decoded, f.Shown = before.Decoded+step, before.Decoded+step
	}
	begins := f.add(t.voice.codec, unit, t.holed)
	if !dated && !begins {
		before := &s.Frames[n-1]
		before.Data = append(before.Data, f.Data...)
		return
	}
	if len(f.Data) > 0 {
		s.Frames = append(s.Frames, f)
	}
}

// add appends units, but those that only say where a picture begins or fill it up. begins reports whether there was one that does.
func (f *Frame) add(c rtp.Codec, data []byte, holed bool) (begins bool) {
	for {
		var unit []byte
		if unit, data = codec.CutAnnexB(data, holed); unit == nil {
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
func (t *track) lag() int64 {
	b := t.unit
	if b[7]>>6 != 3 || b[8] < 10 {
		return 0
	}
	if lag := (stampOf(b[9:]) - stampOf(b[14:])) << 31 >> 31; lag > 0 && lag < jump {
		return lag
	}
	return 0
}

// stampOf reads a time of 33 bits.
func stampOf(b []byte) int64 {
	return int64(b[0]>>1&7)<<30 | int64(b[1])<<22 | int64(b[2]>>1)<<15 | int64(b[3])<<7 | int64(b[4]>>1)
}

// ReadSound is Read for a file of AAC, AC-3 or MPEG audio alone, which says when it begins.
func ReadPackedAudio(near int64, pieces ...[]byte) ([]ElementaryStream, error) {
	b, at := codec.CutTimestampTags(slices.Concat(pieces...), 0)
	if near > 0 {
		at = codec.UnwrapPTS(at, near)
	}
	t := &track{rate: 90000, voice: voiceOf(b)}
	if t.voice == nil {
		return nil, ErrNoSupportedTracks
	}
	s := &ElementaryStream{}
	s.sound(t, b, at, true)
	if len(s.Frames) == 0 || !s.describe(t) {
		return nil, ErrNoSupportedTracks
	}
	return []ElementaryStream{*s}, nil
}

// Units are those of a picture.
func (f *Frame) NALUnits() iter.Seq[[]byte] { return codec.NALUnits(f.Data) }
