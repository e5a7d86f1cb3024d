package asset

import (
	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/mp4"
)

// A quiet is what a film has instead of sound where that ends before the pictures: players stand still without, unless nothing
// follows. The zero quiet is none.
type silence struct {
	frame    []byte
	duration int64
	frames   int // behind the last sample
}

// quietOf is none for codecs of which no silent frame is known here.
func silenceFor(stsd *box.StsdBox, rate int64) (q silence) {
	x, ok := stsd.Children[0].(*box.AudioSampleEntryBox)
	if !ok || x.SampleRate == 0 {
		return q
	}
	switch codec := audioCodec(x); {
	case codec == "Opus":
		q.frame, q.duration = mp4.SilentOpus, rate/50
	case codec == "mp4a.40.2" && x.ChannelCount == 1:
		q.frame, q.duration = mp4.SilentMono, 1024*rate/int64(x.SampleRate)
	case codec == "mp4a.40.2" && x.ChannelCount == 2:
		q.frame, q.duration = mp4.SilentStereo, 1024*rate/int64(x.SampleRate)
	}
	return q
}

// last is the end of the samples in the file, in ticks.
func (t *sampleTable) endDTS() int64 {
	at, ticks := t.dts(t.to - 1)
	return at + int64(ticks)
}

// maxQuiet is six hours of silence: a damaged film may say that its last picture lasts for days.
const maxSilentFrames = 1_000_000

// hush has silence until a time.
func (t *sampleTable) extendWithSilence(until int64) {
	if t.silence.duration > 0 {
		t.silence.frames = int(min(max(0, until-t.endDTS())/t.silence.duration, maxSilentFrames))
	}
}

// fill has silence in a strand from one time up to another, as far as nothing else is there and it is worth it: pieces of sound need
// not end where the pictures do.
func (s *silence) pad(run *sampleRun, from, to, minGap int64) {
	if len(run.samples) == 0 {
		run.dts = from
	}
	if end := run.endDTS(); s.duration > 0 && to-end > minGap {
		for range min((to-end)/s.duration, maxSegmentSilence) {
			run.samples = append(run.samples, sample{s.frame, int(s.duration), 0, true})
		}
	}
}
