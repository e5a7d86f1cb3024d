package asset

import (
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/mp4"
)

// A quiet is what a film has instead of sound where that ends before the pictures: players stand still without, unless nothing
// follows. The zero quiet is none.
type quiet struct {
	frame  []byte
	ticks  int64
	frames int // behind the last sample
}

// quietOf is none for codecs of which no silent frame is known here.
func quietOf(stsd *box.StsdBox, rate int64) (q quiet) {
	x, ok := stsd.Children[0].(*box.AudioSampleEntryBox)
	if !ok || x.SampleRate == 0 {
		return q
	}
	switch codec := soundCodec(x); {
	case codec == "Opus":
		q.frame, q.ticks = mp4.SilentOpus, rate/50
	case codec == "mp4a.40.2" && x.ChannelCount == 1:
		q.frame, q.ticks = mp4.SilentMono, 1024*rate/int64(x.SampleRate)
	case codec == "mp4a.40.2" && x.ChannelCount == 2:
		q.frame, q.ticks = mp4.SilentStereo, 1024*rate/int64(x.SampleRate)
	}
	return q
}

// last is the end of the samples in the file, in ticks.
func (t *table) last() int64 {
	at, ticks := t.decoded(t.to - 1)
	return at + int64(ticks)
}

// maxQuiet is six hours of silence: a damaged film may say that its last picture lasts for days.
const maxQuiet = 1_000_000

// hush has silence until a time.
func (t *table) hush(until int64) {
	if t.quiet.ticks > 0 {
		t.quiet.frames = int(min(max(0, until-t.last())/t.quiet.ticks, maxQuiet))
	}
}

// fill has silence in a strand from one time up to another, as far as nothing else is there and it is worth it: pieces of sound need
// not end where the pictures do.
func (q *quiet) fill(s *strand, from, to, worth int64) {
	if len(s.samples) == 0 {
		s.at = from
	}
	if end := s.end(); q.ticks > 0 && to-end > worth {
		for range min((to-end)/q.ticks, maxSegmentSilence) {
			s.samples = append(s.samples, sample{q.frame, int(q.ticks), 0, true})
		}
	}
}
