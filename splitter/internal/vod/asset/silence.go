package asset

import (
	"slices"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/splitter/internal/format/codec"
)

// silencePadding describes the silent frames that pad an audio track that starts after the video, or ends before it.
// Players skip or stall where one track has no media. The zero value adds none.
type silencePadding struct {
	frame    []byte
	duration int64
	frames   int // number of frames after the last sample
	leading  int // number of frames before the first sample
}

// silenceFor returns the silent frame for a sample entry, or the zero value if none is known for its codec.
func silenceFor(entry box.Box, rate int64) (q silencePadding) {
	x, ok := entry.(*box.AudioSampleEntryBox)
	if !ok || x.SampleRate == 0 {
		return q
	}
	switch config := decoderConfig(x).Config; audioCodec(x) {
	case "Opus":
		q.frame, q.duration = codec.OpusMapping(config).Silence(), rate/50
	case "mp4a.40.2", "mp4a.40.5", "mp4a.40.29":
		if a, ok := codec.ADTSOf(config); ok {
			q.frame, q.duration = a.Silence(), 1024*rate/int64(a.SampleRate())
		}
	}
	return q
}

// endDTS returns the DTS at which the last real sample ends.
func (t *sampleTable) endDTS() int64 {
	at, ticks := t.dts(t.to - 1)
	return at + int64(ticks)
}

// maxSilentFrames is about six hours of silence. A corrupt file may declare that its last frame lasts for days.
const maxSilentFrames = 1_000_000

// extendWithSilence pads the track with silent frames up to a DTS.
func (t *sampleTable) extendWithSilence(until int64) {
	if t.silence.duration > 0 {
		t.silence.frames = int(min(max(0, until-t.endDTS())/t.silence.duration, maxSilentFrames))
	}
}

// prependSilence pads the track with silent frames back to a DTS, unless it starts at most minGap later.
func (t *sampleTable) prependSilence(from, minGap int64) {
	if start, _ := t.dts(t.from); t.silence.duration > 0 && start-from > minGap {
		t.silence.leading = int(min((start-from)/t.silence.duration, maxSilentFrames))
	}
}

// pad appends silent frames to a run that should span [from, to). It adds none if at most minGap is missing, because
// audio and video segments need not end together.
func (s *silencePadding) pad(run *sampleRun, from, to, minGap int64) {
	if len(run.samples) == 0 {
		run.dts = from
	}
	if end := run.endDTS(); s.duration > 0 && to-end > minGap {
		for range min((to-end)/s.duration, maxSegmentSilence) {
			run.samples = append(run.samples, sample{s.frame, int(s.duration), 0, true})
		}
	}
}

// padStart prepends silent frames to a run that starts more than minGap after from.
func (s *silencePadding) padStart(run *sampleRun, from, minGap int64) {
	if s.duration > 0 && len(run.samples) > 0 && run.dts-from > minGap {
		n := min((run.dts-from)/s.duration, maxSegmentSilence)
		run.samples = append(slices.Repeat([]sample{{s.frame, int(s.duration), 0, true}}, int(n)), run.samples...)
		run.dts -= n * s.duration
	}
}
