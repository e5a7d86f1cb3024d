package asset

import (
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// A strand is what a track has in a piece of media. The first sample is decoded at a time in ticks.
type strand struct {
	at      int64
	samples []sample
}

// A sample is one as a Taker gets it.
type sample struct {
	data         []byte
	ticks, shift int
	key          bool
}

// give passes the samples on.
func (s *strand) give(c SampleSink, number int) {
	if len(s.samples) == 0 {
		return
	}
	c.Track(number, s.at)
	for _, x := range s.samples {
		c.Add(x.data, x.ticks, x.shift, x.key)
	}
}

// end is when the last sample has been decoded.
func (s *strand) end() int64 {
	at := s.at
	for _, x := range s.samples {
		at += int64(x.ticks)
	}
	return at
}

// shown is when the last sample has been. The last one decoded need not be that.
func (s *strand) shown() (end int64) {
	at := s.at
	for _, x := range s.samples {
		at += int64(x.ticks)
		end = max(end, at+int64(x.shift))
	}
	return end
}

// rate is how many samples there are per second.
func (s *strand) rate(ticks int) float64 {
	return rounded(float64(len(s.samples)) / rtp.Duration(max(s.end()-s.at, 1), ticks).Seconds())
}

// weigh is how many bytes some have.
func weigh(all []strand) (size int64) {
	for _, s := range all {
		for _, x := range s.samples {
			size += int64(len(x.data))
		}
	}
	return size
}

// join adds what comes after, where that is another piece of the same. A sample lasts until the next one if there is a step.
func (s *strand) join(next strand) {
	n := len(s.samples)
	if n == 0 || len(next.samples) == 0 {
		if n == 0 {
			*s = next
		}
		return
	}
	last := &s.samples[n-1]
	last.ticks = max(1, last.ticks+int(next.at-s.end()))
	s.samples = append(s.samples, next.samples...)
}

// between leaves the samples that are decoded from one time up to another.
func (s *strand) between(from, to int64) {
	var some []sample
	at, first := s.at, int64(0)
	for _, x := range s.samples {
		if at >= from && at < to {
			if some == nil {
				first = at
			}
			some = append(some, x)
		}
		at += int64(x.ticks)
	}
	s.at, s.samples = first, some
}

// strandOf is that of a transport stream, which says when frames come. A small step is none: times are rounded. One of more than most is
// another clock.
func strandOf(x *mpegts.ElementaryStream, most time.Duration) (s strand) {
	usual, small := x.Rate/25, int64(0)
	if x.Sound != nil {
		small = int64(x.Rate / 100)
	}
	at := int64(0)
	for i, f := range x.Frames {
		if i == 0 {
			s.at, at = f.Decoded, f.Decoded
		}
		if f.Ticks > 0 {
			usual = f.Ticks
		}
		ticks := usual
		if i+1 < len(x.Frames) {
			step := x.Frames[i+1].Decoded - at
			if off := step - int64(usual); step > 0 && step < rtp.Ticks(most, x.Rate) && (off > small || x.Sound == nil) {
				ticks = int(step)
			}
		}
		if at += int64(ticks); x.Sound == nil {
			usual = ticks
		}
		s.samples = append(s.samples, sample{f.Data, ticks, int(f.Shown - f.Decoded), f.Key})
	}
	return s
}

// hole is for how many seconds a transport stream may have nothing of a track. After more its clock has jumped.
const hole = 10

// during is what of a transport stream is decoded from one time up to another. What comes then tells how long the last sample lasts.
func during(x *mpegts.ElementaryStream, from, to int64, most time.Duration) strand {
	some := *x
	some.Frames = x.Frames[countTo(x, from):]
	n := countTo(&some, to)
	some.Frames = some.Frames[:min(n+1, len(some.Frames))]
	s := strandOf(&some, most)
	s.samples = s.samples[:n]
	return s
}

// countTo is how many frames are decoded before a time.
func countTo(x *mpegts.ElementaryStream, at int64) int {
	if i := slices.IndexFunc(x.Frames, func(f mpegts.Frame) bool { return f.Decoded >= at }); i >= 0 {
		return i
	}
	return len(x.Frames)
}
