package asset

import (
	"cmp"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/media"
	"weir/splitter/mpegts"
)

// A sampleRun is a sequence of consecutive samples of one track, with the DTS of the first in ticks.
type sampleRun struct {
	dts     int64
	samples []sample
}

// A sample is one video or audio frame with its timing, in the form that SampleSink.Add takes.
type sample struct {
	data                []byte
	duration, ptsOffset int
	isKey               bool
}

// writeTo passes the samples in s to sink, under the given track number.
func (s *sampleRun) writeTo(sink SampleSink, number int) {
	if len(s.samples) == 0 {
		return
	}
	sink.Track(number, s.dts)
	for _, x := range s.samples {
		sink.Add(x.data, x.duration, x.ptsOffset, x.isKey)
	}
}

// endDTS returns the DTS at which the last sample ends.
func (s *sampleRun) endDTS() int64 {
	at := s.dts
	for _, x := range s.samples {
		at += int64(x.duration)
	}
	return at
}

// endPTS returns the time at which presentation ends. With B-frames, the last sample does not determine it.
func (s *sampleRun) endPTS() (end int64) {
	at := s.dts
	for _, x := range s.samples {
		at += int64(x.duration)
		end = max(end, at+int64(x.ptsOffset))
	}
	return end
}

// frameRate returns the number of samples per second, given the timescale.
func (s *sampleRun) frameRate(timescale int) float64 {
	return roundFrameRate(float64(len(s.samples)) / rtp.Duration(max(s.endDTS()-s.dts, 1), timescale).Seconds())
}

// bitrate returns the bits per second of the samples in a segment, given the timescale.
func (s *sampleRun) bitrate(timescale int) int64 {
	return muxedBitrate(dataSize([]sampleRun{*s}), int64(len(s.samples)), rtp.Duration(s.endDTS()-s.dts, timescale))
}

// dataSize returns the total size of the samples in some runs.
func dataSize(all []sampleRun) (size int64) {
	for _, s := range all {
		for _, x := range s.samples {
			size += int64(len(x.data))
		}
	}
	return size
}

// extend appends the next run of the same track. The last sample's duration absorbs any gap or overlap.
func (s *sampleRun) extend(next sampleRun) {
	switch {
	case len(s.samples) == 0:
		*s = next
	case len(next.samples) > 0:
		last := &s.samples[len(s.samples)-1]
		last.duration = max(1, last.duration+int(next.dts-s.endDTS()))
		s.samples = append(s.samples, next.samples...)
	}
}

// clip keeps only the samples with a DTS in [from, to).
func (s *sampleRun) clip(from, to int64) {
	var some []sample
	at, first := s.dts, int64(0)
	for _, x := range s.samples {
		if at >= from && at < to {
			if some == nil {
				first = at
			}
			some = append(some, x)
		}
		at += int64(x.duration)
	}
	s.dts, s.samples = first, some
}

// newSampleRun converts the frames of an elementary stream to samples with durations. It ignores small deviations in
// audio timestamps, which are rounding, and treats a step of maxGap or more as a discontinuity.
func newSampleRun(x *mpegts.Stream, maxGap time.Duration) (s sampleRun) {
	isAudio, gap := x.Kind == media.Audio, rtp.Ticks(maxGap, x.ClockRate)
	typical, small, at := int64(x.ClockRate/25), int64(x.ClockRate/100), int64(0)
	for i, f := range x.Frames {
		if i == 0 {
			s.dts = x.Ticks(f.DTS)
			at = s.dts
		}
		typical = cmp.Or(rtp.Ticks(f.Duration, x.ClockRate), typical)
		ticks := typical
		if i+1 < len(x.Frames) {
			step := x.Ticks(x.Frames[i+1].DTS) - at
			isRounding := isAudio && step-ticks <= small
			if step > 0 && step < gap && !isRounding {
				ticks = step
			}
		}
		at += ticks
		if !isAudio {
			typical = ticks
		}
		s.samples = append(s.samples, sample{f.Data, int(ticks), int(ptsOffset(x, &f)), f.IsKey})
	}
	return s
}

// ptsOffset returns the PTS minus the DTS of a frame of s, in ticks.
func ptsOffset(s *mpegts.Stream, f *media.Frame) int64 { return s.Ticks(f.PTS) - s.Ticks(f.DTS) }

// roundDown returns the time of a frame of s as rtp.Duration has it, which may be a nanosecond less. Segment boundaries
// and emsg boxes are rounded from that, and must be the same in every release.
func roundDown(s *mpegts.Stream, at time.Duration) time.Duration {
	return rtp.Duration(s.Ticks(at), s.ClockRate)
}

// maxGapSeconds is the longest gap in an elementary stream that is not a timestamp discontinuity.
const maxGapSeconds = 10

// clipFrames converts the frames with a DTS in [from, to) to a sampleRun. The duration of the last one is taken from
// the DTS of the frame that follows it.
func clipFrames(x *mpegts.Stream, from, to int64, maxGap time.Duration) sampleRun {
	some := *x
	some.Frames = x.Frames[framesBefore(x, from):]
	n := framesBefore(&some, to)
	some.Frames = some.Frames[:min(n+1, len(some.Frames))]
	s := newSampleRun(&some, maxGap)
	s.samples = s.samples[:n]
	return s
}

// framesBefore returns the number of frames with a DTS before at.
func framesBefore(x *mpegts.Stream, at int64) int {
	if i := slices.IndexFunc(x.Frames, func(f media.Frame) bool { return x.Ticks(f.DTS) >= at }); i >= 0 {
		return i
	}
	return len(x.Frames)
}
