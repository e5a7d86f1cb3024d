package asset

import (
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// A strand is what a track has in a piece of media. The first sample is decoded at a time in ticks.
type sampleRun struct {
	dts     int64
	samples []sample
}

// A sample is one as a Taker gets it.
type sample struct {
	data                []byte
	duration, ptsOffset int
	isKey               bool
}

// give passes the samples on.
func (s *sampleRun) writeTo(sink SampleSink, number int) {
	if len(s.samples) == 0 {
		return
	}
	sink.Track(number, s.dts)
	for _, x := range s.samples {
		sink.Add(x.data, x.duration, x.ptsOffset, x.isKey)
	}
}

// end is when the last sample has been decoded.
func (s *sampleRun) endDTS() int64 {
	at := s.dts
	for _, x := range s.samples {
		at += int64(x.duration)
	}
	return at
}

// shown is when the last sample has been. The last one decoded need not be that.
func (s *sampleRun) endPTS() (end int64) {
	at := s.dts
	for _, x := range s.samples {
		at += int64(x.duration)
		end = max(end, at+int64(x.ptsOffset))
	}
	return end
}

// rate is how many samples there are per second.
func (s *sampleRun) frameRate(ticks int) float64 {
	return roundFrameRate(float64(len(s.samples)) / rtp.Duration(max(s.endDTS()-s.dts, 1), ticks).Seconds())
}

// weigh is how many bytes some have.
func dataSize(all []sampleRun) (size int64) {
	for _, s := range all {
		for _, x := range s.samples {
			size += int64(len(x.data))
		}
	}
	return size
}

// join adds what comes after, where that is another piece of the same. A sample lasts until the next one if there is a step.
func (s *sampleRun) extend(next sampleRun) {
	n := len(s.samples)
	if n == 0 || len(next.samples) == 0 {
		if n == 0 {
			*s = next
		}
		return
	}
	last := &s.samples[n-1]
	last.duration = max(1, last.duration+int(next.dts-s.endDTS()))
	s.samples = append(s.samples, next.samples...)
}

// between leaves the samples that are decoded from one time up to another.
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

// strandOf is that of a transport stream, which says when frames come. A small step is none: times are rounded. One of more than most is
// another clock.
func newSampleRun(x *mpegts.ElementaryStream, maxGap time.Duration) (s sampleRun) {
	typical, small := x.Rate/25, int64(0)
	if x.Sound != nil {
		small = int64(x.Rate / 100)
	}
	at := int64(0)
	for i, f := range x.Frames {
		if i == 0 {
			s.dts, at = f.Decoded, f.Decoded
		}
		if f.Ticks > 0 {
			typical = f.Ticks
		}
		ticks := typical
		if i+1 < len(x.Frames) {
			step := x.Frames[i+1].Decoded - at
			if off := step - int64(typical); step > 0 && step < rtp.Ticks(maxGap, x.Rate) && (off > small || x.Sound == nil) {
				ticks = int(step)
			}
		}
		if at += int64(ticks); x.Sound == nil {
			typical = ticks
		}
		s.samples = append(s.samples, sample{f.Data, ticks, int(f.Shown - f.Decoded), f.Key})
	}
	return s
}

// hole is for how many seconds a transport stream may have nothing of a track. After more its clock has jumped.
const maxGapSeconds = 10

// during is what of a transport stream is decoded from one time up to another. What comes then tells how long the last sample lasts.
func clipFrames(x *mpegts.ElementaryStream, from, to int64, maxGap time.Duration) sampleRun {
	some := *x
	some.Frames = x.Frames[framesBefore(x, from):]
	n := framesBefore(&some, to)
	some.Frames = some.Frames[:min(n+1, len(some.Frames))]
	s := newSampleRun(&some, maxGap)
	s.samples = s.samples[:n]
	return s
}

// countTo is how many frames are decoded before a time.
func framesBefore(x *mpegts.ElementaryStream, at int64) int {
	if i := slices.IndexFunc(x.Frames, func(f mpegts.Frame) bool { return f.Decoded >= at }); i >= 0 {
		return i
	}
	return len(x.Frames)
}
