package asset

import (
	"context"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/mpegts"
)

// Timestamps in a TS file jump where two recordings were concatenated or the encoder restarted. Such discontinuities
// are found by bisecting the parts of the file whose duration does not match their size.

const (
	surveyParts        = 4       // parts of the file whose rates are compared
	minSurveyPartSize  = 4 << 20 // bytes
	maxDiscontinuities = 32
	// surveyTolerance is how far the duration of a part of the file may differ from what its size predicts, in 90 kHz
	// ticks. A proportional margin for variable bitrates is added to it.
	surveyTolerance = 60 * 90000
)

// A dtsAtOffset is the source DTS at a file offset, at 90 kHz.
type dtsAtOffset struct{ offset, dts int64 }

// findDiscontinuities locates the timestamp jumps in the file, and returns the asset's duration. last is the duration
// that the uncorrected timestamps give, and typical is the number of bytes per tick at the start of the file.
func (r *tsReader) findDiscontinuities(
	ctx context.Context, f File, last time.Duration, typical float64,
) (time.Duration, error) {
	all := []dtsAtOffset{{0, r.startDTS}}
	for i := int64(1); i < surveyParts && r.size/surveyParts >= minSurveyPartSize; i++ {
		clock, err := r.dtsAt(ctx, f, r.size/surveyParts*i)
		if err != nil {
			return 0, err
		}
		all = append(all, dtsAtOffset{r.size / surveyParts * i, clock})
	}
	all = append(all, dtsAtOffset{r.size, r.startDTS + rtp.Ticks(last, 90000)})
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

// elapsedTicks returns the difference of two 33-bit timestamps, allowing for wraparound.
func elapsedTicks(from, to int64) int64 { return (to - from) & (1<<33 - 1) }

// medianByteRate returns the median byte rate of the intervals between the given points. first is one more rate to
// include.
func medianByteRate(all []dtsAtOffset, first float64) float64 {
	rates := []float64{first}
	for i, x := range all[1:] {
		rates = append(rates, byteRate(all[i], x))
	}
	slices.Sort(rates)
	return rates[len(rates)/2]
}

// bisect searches for discontinuities between a and b if their DTS difference does not match the number of bytes
// between them. typical is the expected number of bytes per tick.
func (r *tsReader) bisect(ctx context.Context, f File, a, b dtsAtOffset, typical float64) error {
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
	middle := dtsAtOffset{(a.offset + b.offset) / 2, clock}
	if duration > expected { // the half without the jump gives the local rate
		typical = max(byteRate(a, middle), byteRate(middle, b))
	}
	if err := r.bisect(ctx, f, a, middle, typical); err != nil {
		return err
	}
	return r.bisect(ctx, f, middle, b, typical)
}

// byteRate returns the number of bytes per tick between two points in the file.
func byteRate(a, b dtsAtOffset) float64 {
	return float64(b.offset-a.offset) / float64(max(elapsedTicks(a.dts, b.dts), 1))
}

// addDiscontinuity records the timestamp jump between two nearby offsets, if there is one.
func (r *tsReader) addDiscontinuity(ctx context.Context, f File, from, to int64) error {
	if len(r.discontinuities) == maxDiscontinuities {
		return malformed("the timestamps jump more than %d times", maxDiscontinuities)
	}
	all, err := r.readRaw(ctx, f, from, to+discontinuityPrecision)
	if err != nil {
		return err
	}
	if shift := jumpCorrection(&all[0]); shift != 0 {
		r.discontinuities = append(r.discontinuities, discontinuity{
			(from + to) / 2, r.discontinuities[len(r.discontinuities)-1].correction + shift,
		})
	}
	return nil
}

// jumpCorrection returns the correction, at 90 kHz, that makes the frame after a timestamp jump follow the previous
// frame. It returns 0 if the stream has no jump.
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

// isJump reports whether a DTS step, in ticks of the given rate, is a discontinuity.
func isJump(step, rate int64) bool { return step < -rate || step > maxGapSeconds*rate }
