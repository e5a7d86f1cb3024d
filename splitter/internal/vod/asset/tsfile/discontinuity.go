package tsfile

import (
	"context"
	"math"
	"sort"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// Timestamps in a TS file jump where two recordings were concatenated or the encoder restarted. Such discontinuities
// are found by bisecting the parts of the file whose duration does not match their size. Each part is as long as all
// before it since the last discontinuity, so timestamps that start over make its duration negative.

// A discontinuity is a timestamp jump.
type discontinuity struct {
	dtsAtOffset       // of the first frame after it; a read from that offset starts with the second
	correction  int64 // in 90 kHz ticks; it is added to the source timestamps from there on
}

// A dtsAtOffset is the source DTS at a file offset, at 90 kHz.
type dtsAtOffset struct{ offset, dts int64 }

const (
	surveyParts        = 4       // the file has at least this many
	minSurveyPartSize  = 4 << 20 // bytes, for that rule
	maxDiscontinuities = 256
	// surveyTolerance is how far the duration of a part of the file may exceed what its size predicts, in 90 kHz ticks.
	// A proportional margin for variable bitrates is added to it.
	surveyTolerance = 60 * 90000
	// scanSize is the size in bytes of a part of the file that is read instead of bisected.
	scanSize = 1 << 20
)

// findDiscontinuities locates the timestamp jumps between the first keyframe and the end of the file, fills the seek
// index, and returns the asset's duration.
func (r *reader) findDiscontinuities(ctx context.Context, f index.File, end dtsAtOffset) (time.Duration, error) {
	r.index.Points = []index.SeekPoint{{Offset: 0, Time: 0}}
	for a := r.lastDiscontinuity().dtsAtOffset; a.offset < end.offset; {
		epoch, b := r.lastDiscontinuity().dtsAtOffset, end
		size := min(max(a.offset-epoch.offset, scanSize/2), max(r.size/surveyParts, minSurveyPartSize))
		found, err := false, error(nil)
		if a.offset+size+index.ProbeSize < end.offset {
			if b, err = r.dtsAt(ctx, f, a.offset+size); err != nil {
				return 0, err
			}
		}
		if a == epoch { // the bitrate is not known yet
			found, err = r.scan(ctx, f, a.offset, b.offset+index.ProbeSize, elapsedTicks(a.dts, b.dts) > maxScanTicks)
		} else {
			found, err = r.bisect(ctx, f, a, b, byteRate(epoch, a), 2)
		}
		if err != nil {
			return 0, err
		}
		if a = b; found {
			a = r.lastDiscontinuity().dtsAtOffset
		}
		r.index.Add(a.offset, rtp.Duration(elapsedTicks(r.startDTS, a.dts+r.lastDiscontinuity().correction), 90000))
	}
	if len(r.index.Points) < 2 {
		return 0, index.Malformed("the timestamps do not advance")
	}
	return r.index.End().Time, nil
}

// maxScanTicks is the longest time that half of scanSize plausibly lasts, which is at 7 kbit/s.
const maxScanTicks = 600 * 90000

func (r *reader) lastDiscontinuity() discontinuity {
	return r.discontinuities[len(r.discontinuities)-1]
}

// elapsedTicks returns the difference of two 33-bit timestamps, allowing for wraparound.
func elapsedTicks(from, to int64) int64 { return (to - from) & (1<<33 - 1) }

// byteRate returns the number of bytes per tick between two points in the file.
func byteRate(a, b dtsAtOffset) float64 {
	return float64(b.offset-a.offset) / float64(max(elapsedTicks(a.dts, b.dts), 1))
}

// bisect records the first discontinuity between a and b, if their DTS difference does not match the number of bytes
// between them. typical is the expected number of bytes per tick. A part that is too short may only have a higher
// bitrate, so it is halved at most depth times.
func (r *reader) bisect(
	ctx context.Context, f index.File, a, b dtsAtOffset, typical float64, depth int,
) (bool, error) {
	size, duration := b.offset-a.offset, float64(elapsedTicks(a.dts, b.dts))
	expected := float64(size) / typical
	isLong := duration > expected*5/4+surveyTolerance // or negative
	switch {
	case !isLong && (duration > expected*3/4 || depth <= 0):
		return false, nil
	case size <= scanSize:
		return r.scan(ctx, f, a.offset, b.offset+scanSize, isLong)
	}
	middle, err := r.dtsAt(ctx, f, (a.offset+b.offset)/2)
	if err != nil {
		return false, err
	}
	if isLong { // the half without the jump gives the local rate
		typical = max(byteRate(a, middle), byteRate(middle, b))
	}
	if found, err := r.bisect(ctx, f, a, middle, typical, depth-1); found || err != nil {
		return found, err
	}
	return r.bisect(ctx, f, middle, b, typical, depth-1)
}

// scan records the first discontinuity between two nearby offsets. A jump forward counts only if closesGaps is true.
func (r *reader) scan(ctx context.Context, f index.File, from, to int64, closesGaps bool) (found bool, err error) {
	b, err := r.readBytes(ctx, f, from, to)
	if err != nil {
		return false, err
	}
	all, err := r.parse(b)
	if err != nil {
		return false, err
	}
	s, frames, rate := &all[0], all[0].Frames, int64(all[0].ClockRate)
	for i, typical := 1, rate/25; i < len(frames); i++ {
		step := s.Ticks(frames[i].DTS) - s.Ticks(frames[i-1].DTS)
		if !isJump(step, rate) || step > 0 && !closesGaps {
			typical = min(max(step, 1), rate)
			continue
		}
		if len(r.discontinuities) > maxDiscontinuities {
			return false, index.Malformed("the timestamps jump more than %d times", maxDiscontinuities)
		}
		r.discontinuities = append(r.discontinuities, discontinuity{
			dtsAtOffset{from + r.offsetOfFrame(b, i), s.Ticks(frames[i].DTS) * 90000 / rate},
			r.lastDiscontinuity().correction + (typical-step)*90000/rate,
		})
		return true, nil
	}
	return false, nil
}

// offsetOfFrame returns an offset in b shortly after the start of frame n of the first track.
func (r *reader) offsetOfFrame(b []byte, n int) int64 {
	const precision = 188
	return precision * int64(sort.Search(len(b)/precision, func(i int) bool {
		all, err := r.parse(b[:i*precision])
		return err == nil && len(all[0].Frames) > n
	}))
}

// isJump reports whether a DTS step, in ticks of the given rate, is a discontinuity.
func isJump(step, rate int64) bool { return step < -rate || step > index.MaxGapSeconds*rate }

// retime converts frames that were read from a file offset to the asset's timeline.
func (r *reader) retime(all []mpegts.Stream, from int64) {
	if len(all[0].Frames) == 0 {
		return
	}
	epoch, start := r.epochAt(dtsAtOffset{from, firstDTS90k(&all[0])})
	var shifts []int64 // by frame of the first track
	for k := range all {
		s := &all[k]
		if len(s.Frames) == 0 {
			continue
		}
		if s.Kind == media.Data {
			retimeMarkers(s, &all[0], shifts)
			continue
		}
		// Audio may be muxed across a discontinuity.
		i, at := r.nearestEpoch(firstDTS90k(s), start, epoch-min(k, 1), epoch+min(k, 1))
		rate := int64(s.ClockRate)
		shift, before := (at-firstDTS90k(s))*rate/90000, s.Ticks(s.Frames[0].DTS)
		for n := range s.Frames {
			f := &s.Frames[n]
			dts := s.Ticks(f.DTS)
			if step := dts - before; isJump(step, rate) && i+1 < len(r.discontinuities) {
				change := (r.discontinuities[i+1].correction - r.discontinuities[i].correction) * rate / 90000
				if max(step+change, -step-change) < max(step, -step)/2 {
					shift, i = shift+change, i+1
				}
			}
			before = dts
			f.DTS, f.PTS = s.Time(dts+shift), s.Time(s.Ticks(f.PTS)+shift)
			if k == 0 {
				shifts = append(shifts, shift)
			}
		}
	}
}

// retimeMarkers shifts each marker like the frame of the first track that it is sent with, and gives it that DTS.
func retimeMarkers(markers, first *mpegts.Stream, shifts []int64) {
	for i := range markers.Frames {
		f := &markers.Frames[i]
		n := min(markers.Positions[i], len(shifts)-1)
		f.DTS = markers.Time(markers.Ticks(first.Frames[n].DTS))
		f.PTS = markers.Time(markers.Ticks(f.PTS) + codec.Rescale(shifts[n], first.ClockRate, markers.ClockRate))
	}
}

// epochAt returns the index of the last discontinuity before the first frame of a read, and that frame's DTS on the
// asset's timeline.
func (r *reader) epochAt(first dtsAtOffset) (epoch int, dts int64) {
	all := r.discontinuities
	epoch = sort.Search(len(all)-1, func(i int) bool { return all[i+1].offset > first.offset })
	last := epoch
	if epoch+1 < len(all) && elapsedTicks(all[epoch+1].dts, first.dts) == 0 {
		last++ // the read may start just before the jump
	}
	return r.nearestEpoch(first.dts, rtp.Ticks(r.index.TimeAt(first.offset), 90000), epoch, last)
}

// nearestEpoch returns which of the discontinuities from first to last brings a source DTS closest to the expected time
// on the asset's timeline, and the DTS there.
func (r *reader) nearestEpoch(source, expected int64, first, last int) (epoch int, dts int64) {
	off := int64(math.MaxInt64)
	for i := max(first, 0); i <= last && i < len(r.discontinuities); i++ {
		x := (source + r.discontinuities[i].correction - r.startDTS - expected) << 31 >> 31
		if max(x, -x) < max(off, -off) {
			epoch, off = i, x
		}
	}
	return epoch, expected + off
}
