package asset

import (
	"context"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// The clock of a recording may jump: where two of them were joined, or the sender began anew. That is looked for where a part of the file
// seems to last much longer than others.

const (
	surveyParts        = 4       // of a file that are compared
	minSurveyPartSize  = 4 << 20 // bytes
	maxDiscontinuities = 32
	// uneven is by how much what a part lasts may be off, in ticks of 90 kHz, besides its share: rates change.
	surveyTolerance = 60 * 90000
)

// A reading is what the clock says at a place, in ticks of 90 kHz.
type clockSample struct{ offset, dts int64 }

// survey finds out where the clock has jumped, and returns when the film ends. last is when it would if it had not, and usual how many
// bytes come in a tick at first.
func (r *tsReader) findDiscontinuities(ctx context.Context, f File, last time.Duration, typical float64) (time.Duration, error) {
	all := []clockSample{{0, r.startDTS}}
	for i := int64(1); i < surveyParts && r.size/surveyParts >= minSurveyPartSize; i++ {
		clock, err := r.dtsAt(ctx, f, r.size/surveyParts*i)
		if err != nil {
			return 0, err
		}
		all = append(all, clockSample{r.size / surveyParts * i, clock})
	}
	all = append(all, clockSample{r.size, r.startDTS + rtp.Ticks(last, 90000)})
	typical = medianByteRate(all, typical)
	r.index.points = []seekPoint{{0, 0}}
	for i, x := range all[1:] {
		if err := r.bisect(ctx, f, all[i], x, typical); err != nil {
			return 0, err
		}
		shift := r.discontinuities[len(r.discontinuities)-1].correction
		r.index.add(x.offset, rtp.Duration(elapsedTicks(r.startDTS, x.dts+shift), 90000))
	}
	if len(r.index.points) < 2 {
		return 0, malformed("the timestamps do not advance")
	}
	return r.index.end().time, nil
}

// after is by how much a clock has gone on, which goes round.
func elapsedTicks(from, to int64) int64 { return (to - from) & (1<<33 - 1) }

// middle is the rate of which as many parts have more as have less.
func medianByteRate(all []clockSample, first float64) float64 {
	rates := []float64{first}
	for i, x := range all[1:] {
		rates = append(rates, byteRate(all[i], x))
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// compare looks for jumps between two places, if what is between lasts much longer or shorter than its size says.
func (r *tsReader) bisect(ctx context.Context, f File, a, b clockSample, typical float64) error {
	size, duration := b.offset-a.offset, float64(elapsedTicks(a.dts, b.dts))
	expected := float64(size) / typical
	switch {
	case duration < expected*5/4+surveyTolerance && duration > expected/2-surveyTolerance:
		return nil
	case size <= discontinuityPrecision:
		return r.addDiscontinuity(ctx, f, a.offset, b.offset)
	}
	clock, err := r.dtsAt(ctx, f, (a.offset+b.offset)/2)
	if err != nil {
		return err
	}
	middle := clockSample{(a.offset + b.offset) / 2, clock}
	if duration > expected { // the half without a jump tells the rate here
		typical = max(byteRate(a, middle), byteRate(middle, b))
	}
	if err := r.bisect(ctx, f, a, middle, typical); err != nil {
		return err
	}
	return r.bisect(ctx, f, middle, b, typical)
}

// rate is how many bytes come in a tick between two places.
func byteRate(a, b clockSample) float64 {
	return float64(b.offset-a.offset) / float64(max(elapsedTicks(a.dts, b.dts), 1))
}

// jump learns by how much the clock jumps between two places.
func (r *tsReader) addDiscontinuity(ctx context.Context, f File, from, to int64) error {
	if len(r.discontinuities) == maxDiscontinuities {
		return malformed("its clock jumps more than %d times", maxDiscontinuities)
	}
	all, err := r.readRaw(ctx, f, from, to+discontinuityPrecision)
	if err != nil {
		return err
	}
	if shift := jumpCorrection(&all[0]); shift != 0 {
		r.discontinuities = append(r.discontinuities, discontinuity{(from + to) / 2, r.discontinuities[len(r.discontinuities)-1].correction + shift})
	}
	return nil
}

// leap is what makes a picture follow the one before that has another clock, in ticks of 90 kHz; 0: there is none.
func jumpCorrection(s *mpegts.ElementaryStream) int64 {
	rate := int64(s.Rate)
	typical := rate / 25
	for i := 1; i < len(s.Frames); i++ {
		step := s.Frames[i].Decoded - s.Frames[i-1].Decoded
		if isJump(step, rate) {
			return (typical - step) * 90000 / rate
		}
		typical = max(step, 1)
	}
	return 0
}

// jumps reports whether there is another clock behind a step, in ticks.
func isJump(step, rate int64) bool { return step < -rate || step > maxGapSeconds*rate }
