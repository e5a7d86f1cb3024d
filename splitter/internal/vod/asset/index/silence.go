package index

import (
	"slices"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// Silence describes the silent frames that pad an audio track that starts after the video, or ends before it.
// Players skip or stall where one track has no media. The zero value adds none.
type Silence struct {
	Frame    []byte
	Duration int64
	Frames   int // number of frames after the last sample
	Leading  int // number of frames before the first sample
}

// silenceFor returns the silent frame for a sample entry, or the zero value if none is known for its codec.
func silenceFor(entry box.Box, rate int64) (q Silence) {
	x, ok := entry.(*box.AudioSampleEntryBox)
	if !ok || x.SampleRate == 0 {
		return q
	}
	switch config := decoderConfig(x).Config; AudioCodec(x) {
	case "Opus":
		q.Frame, q.Duration = codec.OpusMapping(config).Silence(), rate/50
	case "mp4a.40.2", "mp4a.40.5", "mp4a.40.29":
		if a, ok := codec.ADTSOf(config); ok {
			q.Frame, q.Duration = a.Silence(), 1024*rate/int64(a.SampleRate())
		}
	}
	return q
}

// pad appends silent frames to a run that should span [from, to). It adds none if at most minGap is missing, because
// audio and video segments need not end together.
func (s *Silence) pad(run *SampleRun, from, to, minGap int64) {
	if len(run.Samples) == 0 {
		run.DTS = from
	}
	if end := run.EndDTS(); s.Duration > 0 && to-end > minGap {
		for range min((to-end)/s.Duration, MaxSegmentSilence) {
			run.Add(s.Frame, int(s.Duration), 0, true)
		}
	}
}

// padStart prepends silent frames to a run that starts more than minGap after from.
func (s *Silence) padStart(run *SampleRun, from, minGap int64) {
	if s.Duration > 0 && len(run.Samples) > 0 && run.DTS-from > minGap {
		n := min((run.DTS-from)/s.Duration, MaxSegmentSilence)
		run.Samples = append(slices.Repeat([]Sample{{s.Frame, int(s.Duration), 0, true}}, int(n)), run.Samples...)
		run.DTS -= n * s.Duration
	}
}

// PadWithSilence appends silent frames to audio that should span [from, to), because players stall when one track runs
// out. It adds none if the missing time is at most the argument more, since that audio may be in the next segment.
func (t *Track) PadWithSilence(s *SampleRun, from, to, more time.Duration) {
	if t.StartsLate {
		t.Silence.padStart(s, rtp.Ticks(from, t.ClockRate), rtp.Ticks(more, t.ClockRate))
	}
	t.Silence.pad(s, rtp.Ticks(from, t.ClockRate), rtp.Ticks(to, t.ClockRate), rtp.Ticks(more, t.ClockRate))
}

// Fill makes a run longer or shorter by some ticks, with silent frames and then with the duration of its last sample.
// It returns the change that was possible.
func (s *Silence) Fill(run *SampleRun, ticks int64) (added int64) {
	for s.Duration > 0 && ticks-added >= s.Duration && len(run.Samples) < MaxSegmentSilence {
		run.Add(s.Frame, int(s.Duration), 0, true)
		added += s.Duration
	}
	if len(run.Samples) == 0 {
		run.DTS += ticks
		return ticks
	}
	last := &run.Samples[len(run.Samples)-1]
	before := int64(last.Duration)
	last.Duration = SampleDuration(before + ticks - added)
	return added + int64(last.Duration) - before
}
