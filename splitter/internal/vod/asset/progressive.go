package asset

import (
	"math"
	"slices"
	"sort"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
)

// A segmentPlanner divides the sample tables of a progressive MP4 into segments. It is used only while the asset is
// being opened.
type segmentPlanner struct {
	tracks []track // the asset's own
	tables []*sampleTable
	starts [][]int // by track: the first sample of each segment, then the end

	isStart func(n int) bool // whether a keyframe starts a segment; nil without a Plan
}

// timeOf returns the PTS of sample n of track i on the asset's timeline; see ptsOrEnd.
func (p *segmentPlanner) timeOf(i, n int) time.Duration {
	return rtp.Duration(p.tables[i].ptsOrEnd(n)+p.tracks[i].dtsOffset, p.tracks[i].ClockRate)
}

// openProgressive indexes an MP4 whose moov box describes all samples. It chooses the segment boundaries, and converts
// the sample tables to a compactSampleIndex.
func (a *Asset) openProgressive(s *boxScanner, m *bmff.Movie, selected []selectedTrak) (err error) {
	plan := &segmentPlanner{tracks: a.tracks}
	var firstDTS, firstPTS []int64
	for i := range selected {
		t, err := a.readTrack(s, &selected[i], &a.tracks[i])
		if err != nil {
			return err
		}
		at, _ := t.dts(t.from)
		plan.tables, firstDTS, firstPTS = append(plan.tables, t), append(firstDTS, at), append(firstPTS, t.pts(t.from))
	}
	a.align(selected, firstDTS)
	a.applyPlan(plan)
	a.Dependent = !plan.planBoundaries() || a.Dependent
	a.Keyed, a.Segments = !a.Dependent, plan.segments()
	a.setStart(selected, firstPTS)
	a.Loop = a.Duration()
	index := make(compactSampleIndex, len(plan.tables))
	a.reader, a.Weight = index, int64(24*cap(a.Segments)+8*cap(a.keyframes))
	for i, t := range plan.tables {
		start, _ := t.dts(t.from - t.silence.leading)
		at, ticks := t.dts(t.to + t.silence.frames - 1)
		// The extra millisecond covers rounding errors.
		a.Loop = max(a.Loop, rtp.Duration(at+int64(ticks)-start, a.tracks[i].ClockRate)+time.Millisecond)
		a.tracks[i].bitrate = plan.peakBitrate(i, a.Segments)
		index[i] = t.pack(&a.tracks[i], plan.starts[i])
		a.Weight += index[i].memorySize()
	}
	if slices.ContainsFunc(plan.tables, func(t *sampleTable) bool { return t.silence.leading > 0 }) {
		a.reviseVersion()
	}
	return a.addOtherTraks(m, selected, func(x *otherTrak) error {
		return a.addProgressive(x, selected[0], plan, s.size())
	})
}

// readTrack returns the sample table of a track, with its edit list applied. For video, it sets Rate and Dependent.
func (a *Asset) readTrack(s *boxScanner, trak *selectedTrak, of *track) (*sampleTable, error) {
	t, err := newSampleTable(trak.Trak, of, s.size())
	if err != nil {
		return nil, err
	}
	t.silence = of.silence
	if trak.Kind == media.Video && t.to > 1 {
		last, _ := t.dts(t.to - 1)
		a.Rate = roundFrameRate(float64(t.to-1) / rtp.Duration(max(last, 1), of.ClockRate).Seconds())
		if a.Dependent, err = t.hasFalseKeyframes(s, of); err != nil {
			return nil, err
		}
	}
	t, isChanged, err := t.applyEdits(trak)
	if isChanged {
		a.reviseVersion()
	}
	return t, err
}

// hasFalseKeyframes reports whether a table declares every frame a keyframe, although its second frame is none. Some
// muxers omit the stss box.
func (t *sampleTable) hasFalseKeyframes(s *boxScanner, of *track) (isFalse bool, err error) {
	if t.keyframes != nil || of.framing == 0 {
		return false, nil
	}
	var data []byte
	t.each(1, 2, func(offset, size int64, _ sampleTiming) { data, err = s.peek(offset, min(size, peekSize)) })
	for nal := range codec.NALUnits(of.framing.Normalize(data)) {
		if of.Codec.RTP().IsRandomAccess(nal) {
			return false, nil
		}
	}
	return true, err
}

// peakBitrate returns the highest bitrate of track i in any segment, except those that Asset.Bitrates ignores.
func (p *segmentPlanner) peakBitrate(i int, segments []Segment) int64 {
	alone := Asset{Segments: slices.Clone(segments)}
	for n := range segments {
		alone.Segments[n].Size = p.size(i, n)
	}
	peak, _ := alone.Bitrates()
	return peak
}

// size returns the bytes of track i in segment n, with its share of the moof box.
func (p *segmentPlanner) size(i, n int) int64 {
	t, from, to := p.tables[i], p.starts[i][n], p.starts[i][n+1]
	return t.totalSize(max(from, t.from), max(to, t.from)) + trunEntrySize*int64(to-from) + 72
}

// planBoundaries chooses the first sample of each segment: by keyframes in the first track, and by time in the others.
// It reports whether every segment can be decoded without the previous one.
func (p *segmentPlanner) planBoundaries() (isKeyed bool) {
	p.starts = make([][]int, len(p.tracks))
	p.starts[0], isKeyed = p.tables[0].segmentStarts(p.tracks[0].ClockRate, p.tracks[0].Kind == media.Video, p.isStart)
	for i := 1; i < len(p.tracks); i++ {
		p.starts[i] = p.follow(p.tables[i], &p.tracks[i])
	}
	return isKeyed
}

// follow pads an audio track with silence, and returns its starts for those of the first track.
func (p *segmentPlanner) follow(t *sampleTable, of *track) (starts []int) {
	lead := p.tables[0]
	when := func(n int) int64 { // the PTS of video sample n, in this track's ticks
		return rtp.Ticks(p.timeOf(0, n), of.ClockRate) - of.dtsOffset
	}
	t.extendWithSilence(when(lead.to))
	t.prependSilence(when(lead.from), rtp.Ticks(maxStartGap, of.ClockRate))
	last := t.from - t.silence.leading
	for _, n := range p.starts[0] {
		last = max(last, t.sampleAt(when(n)))
		starts = append(starts, last)
	}
	starts[0], starts[len(starts)-1] = t.from-t.silence.leading, t.to+t.silence.frames
	return starts
}

// segments returns the asset's segments, timed by the first track. The last segment lasts until all tracks have ended.
func (p *segmentPlanner) segments() (all []Segment) {
	var end time.Duration
	for i, t := range p.tables {
		end = max(end, p.timeOf(i, t.to))
	}
	for n := range len(p.starts[0]) - 1 {
		s := Segment{Begins: p.timeOf(0, p.starts[0][n])}
		if s.Lasts = end - s.Begins; n < len(p.starts[0])-2 {
			s.Lasts = p.timeOf(0, p.starts[0][n+1]) - s.Begins
		}
		for i := range p.tracks {
			s.Size += p.size(i, n)
		}
		all = append(all, s)
	}
	return all
}

// align offsets the tracks as their edit lists require, and delays all of them equally so that no DTS is negative.
// first has the first DTS of each track.
func (a *Asset) align(selected []selectedTrak, first []int64) {
	var early time.Duration
	for i, e := range selected {
		early = max(early, rtp.Duration(e.MediaTime-e.Delay-first[i], a.tracks[i].ClockRate))
	}
	rate := int64(a.tracks[0].ClockRate)
	whole := rtp.Ticks(early, int(rate)) // whole video ticks, since audio ticks are finer
	if rtp.Duration(whole, int(rate)) < early {
		whole++
	}
	early = rtp.Duration(whole, int(rate))
	for i, e := range selected {
		a.tracks[i].dtsOffset = rtp.Ticks(early, a.tracks[i].ClockRate) - e.MediaTime + e.Delay
	}
}

// sampleAt returns the sample that is being decoded at a time. It returns the first sample for an earlier time, and the
// end index for a later one.
func (t *sampleTable) sampleAt(at int64) int {
	if end := t.endDTS(); at >= end {
		if t.silence.frames == 0 {
			return t.to
		}
		return t.to + min(int((at-end)/t.silence.duration), t.silence.frames)
	}
	if start, _ := t.dts(t.from); at < start && t.silence.leading > 0 {
		return t.from - int(min((start-at)/t.silence.duration, int64(t.silence.leading)))
	}
	n := t.from + sort.Search(t.to-t.from, func(i int) bool {
		start, _ := t.dts(t.from + i)
		return start > at
	})
	return max(n-1, t.from)
}

// ptsOrEnd is like pts, but returns the end of the presentation for the index after the last sample.
func (t *sampleTable) ptsOrEnd(n int) int64 {
	if n < t.to {
		return t.pts(n)
	}
	var end int64
	// With B-frames, the last sample need not have the highest PTS.
	for k := max(t.from, t.to-media.MaxReorderDepth); k < t.to; k++ {
		_, ticks := t.dts(k)
		end = max(end, t.pts(k)+int64(ticks))
	}
	return end
}

// segmentStarts returns the first sample of each segment followed by the end index, and whether all are
// keyframes that start a closed GOP. isStart, unless it is nil, chooses among the keyframes.
func (t *sampleTable) segmentStarts(rate int, video bool, isStart func(n int) bool) (starts []int, isKeyed bool) {
	starts, isKeyed = []int{t.from}, true
	minTicks, maxTicks := rtp.Ticks(minSegmentDuration, rate), rtp.Ticks(maxKeyframeWait, rate)
	if isStart != nil {
		minTicks, maxTicks = 0, 2*maxTicks
	}
	start, _ := t.dts(t.from)
	for n := t.from + 1; n < t.to; n++ {
		at, _ := t.dts(n)
		if at-start < minTicks { // saves the keyframe lookup for most samples
			continue
		}
		key := t.isKeyframe(n) && (isStart == nil || isStart(n))
		if !key && at-start < maxTicks {
			continue
		}
		isOpenGOP := n+1 < t.to && t.pts(n+1) < t.pts(n)
		starts, start, isKeyed = append(starts, n), at, isKeyed && key && !isOpenGOP
	}
	return append(starts, t.to), isKeyed || !video
}

// roundFrameRate rounds a rate such as 24.999 to an integer. It leaves 29.97 as it is.
func roundFrameRate(rate float64) float64 {
	if whole := math.Round(rate); math.Abs(rate-whole) < whole/2000 {
		return whole
	}
	return rate
}
