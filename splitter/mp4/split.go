package mp4

import (
	"encoding/binary"

	"weir/splitter/frames"
)

// A Track is one of the tracks that a head declares.
type Track struct {
	Codec         string // as RFC 6381 has it
	Rate          int    // ticks per second
	Hertz         int    // samples of sound per second; 0 for pictures
	Width, Height int    // in pixels; 0 for sound
	Channels      int    // 0 for pictures
	Head          []byte // what a player reads who wants this track alone
}

// Tracks tells of each track, in the order in which Apart has them.
func (h *InitSegment) Tracks() []Track {
	h.once.Do(func() {
		for _, f := range h.configs {
			h.tracks = append(h.tracks, Track{f.codec, f.timescale, f.sampleRate, f.width, f.height, f.channels, newInitSegment([]*trackConfig{f}).Bytes})
		}
	})
	return h.tracks
}

// A Strand is what one track has in fragments that follow each other.
type TrackRun struct {
	sampleRun
	end int64 // of the last sample, in ticks
}

// Apart takes fragments apart that are to be read with the head. Their media is not copied.
func (h *InitSegment) SplitTracks(fragments ...[]byte) []TrackRun {
	ss := make([]TrackRun, len(h.configs))
	for i := range ss {
		ss[i].track = 1 // of a file that has no other
	}
	for _, b := range fragments {
		for len(b) > 0 {
			size := readUint32(b)
			for t := b[moofSize:size]; len(t) > 0; t = t[readUint32(t):] {
				ss[readUint32(t[20:])-1].add(t, b)
			}
			b = b[size:]
			b = b[readUint32(b):]
		}
	}
	return ss
}

func readUint32(b []byte) int { return int(binary.BigEndian.Uint32(b)) }

// add takes over what run.append has written into a fragment. A sample lasts until the next one, also where there was a
// small step between two fragments.
func (s *TrackRun) add(track, fragment []byte) {
	at := int64(binary.BigEndian.Uint64(track[36:]))
	if n := len(s.samples); n == 0 {
		s.dts, s.end = at, at
	} else {
		last := &s.samples[n-1]
		step := max(int(at-s.end), 1-last.duration)
		last.duration += step
		s.end += int64(step)
	}
	offset := readUint32(track[60:])
	for b := track[trafSize+trunSize:][:trunEntrySize*readUint32(track[56:])]; len(b) > 0; b = b[trunEntrySize:] {
		size := readUint32(b[4:])
		s.samples = append(s.samples, sample{data: fragment[offset:][:size], duration: readUint32(b), key: readUint32(b[8:]) == syncSampleFlags, ptsOffset: int(int32(readUint32(b[12:])))})
		s.end += int64(readUint32(b))
		offset += size
	}
}

// Size is how many samples there are, and how many bytes.
func (s *TrackRun) Size() (samples, bytes int) {
	for _, x := range s.samples {
		bytes += len(x.data)
	}
	return len(s.samples), bytes
}

// Append appends the media of all samples.
func (s *TrackRun) Append(to []byte) []byte {
	for _, x := range s.samples {
		to = append(to, x.data...)
	}
	return to
}

// Shown is when the first sample is shown, in ticks of the track, and for how long all are together.
func (s *TrackRun) Span() (at, length int64) {
	if len(s.samples) == 0 {
		return 0, 0
	}
	at = s.dts + int64(s.samples[0].ptsOffset)
	for when, i := s.dts, 0; i < min(len(s.samples), frames.MaxReorderDepth+1); i++ {
		at = min(at, when+int64(s.samples[i].ptsOffset))
		when += int64(s.samples[i].duration)
	}
	return at, s.end - s.dts
}

// Fragment is all of it as one fragment, so many ticks later. The media stays where it is.
func (s *TrackRun) Fragment(number, offset int64) [][]byte {
	r := s.sampleRun
	r.dts += offset
	buffers := [][]byte{marshalHeader(number, []sampleRun{r}, false)}
	for _, x := range s.samples {
		buffers = append(buffers, x.data)
	}
	return buffers
}
