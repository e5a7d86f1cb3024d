package mp4file

import (
	"slices"
	"sort"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// A segmentPlanner divides the sample tables of a progressive MP4 into segments. It is used only while the asset is
// being opened.
type segmentPlanner struct {
	tracks []index.Track // the asset's own
	tables []*sampleTable
	starts [][]int // by track: the first sample of each segment, then the end

	isStart func(n int) bool // whether a keyframe starts a segment; nil without a Plan
}

// timeOf returns the PTS of sample n of track i on the asset's timeline; see ptsOrEnd.
func (p *segmentPlanner) timeOf(i, n int) time.Duration {
	return rtp.Duration(p.tables[i].ptsOrEnd(n)+p.tracks[i].DTSOffset, p.tracks[i].ClockRate)
}

// openProgressive indexes an MP4 whose moov box describes all samples. It chooses the segment boundaries, and converts
// the sample tables to a compactSampleIndex.
func openProgressive(a *index.Builder, s *boxScanner, m *bmff.Movie, selected []selectedTrak) (err error) {
	plan := &segmentPlanner{tracks: a.Tracks}
	var firstDTS, firstPTS []int64
	for i := range selected {
		t, err := readTrack(a, s, &selected[i], &a.Tracks[i])
		if err != nil {
			return err
		}
		at, _ := t.dts(t.from)
		plan.tables, firstDTS, firstPTS = append(plan.tables, t), append(firstDTS, at), append(firstPTS, t.pts(t.from))
	}
	align(a, selected, firstDTS)
	applyPlan(a, plan)
	a.Dependent = !plan.planBoundaries() || a.Dependent
	a.Keyed, a.Segments = !a.Dependent, plan.segments()
	setStart(a, selected, firstPTS)
	a.Loop = a.Duration()
	reader := make(compactSampleIndex, len(plan.tables))
	a.Reader, a.IsProgressive = reader, true
	a.Weight = int64(24*cap(a.Segments) + 8*cap(a.Keyframes))
	for i, t := range plan.tables {
		start, _ := t.dts(t.from - t.silence.Leading)
		at, ticks := t.dts(t.to + t.silence.Frames - 1)
		// The extra millisecond covers rounding errors.
		a.Loop = max(a.Loop, rtp.Duration(at+int64(ticks)-start, a.Tracks[i].ClockRate)+time.Millisecond)
		a.Tracks[i].Bitrate = plan.peakBitrate(i, a.Segments)
		reader[i] = t.pack(&a.Tracks[i], plan.starts[i])
		a.Weight += reader[i].memorySize()
	}
	if slices.ContainsFunc(plan.tables, func(t *sampleTable) bool { return t.silence.Leading > 0 }) {
		a.ReviseVersion()
	}
	return addOtherTraks(a, m, selected, func(x *otherTrak) error {
		return addProgressive(a, x, selected[0], plan, s.Size())
	})
}

// readTrack returns the sample table of a track, with its edit list applied. For video, it sets Rate and Dependent.
func readTrack(a *index.Builder, s *boxScanner, trak *selectedTrak, of *index.Track) (*sampleTable, error) {
	t, err := newSampleTable(trak.Trak, of, s.Size())
	if err != nil {
		return nil, err
	}
	t.silence = of.Silence
	if trak.Kind == media.Video && t.to > 1 {
		last, _ := t.dts(t.to - 1)
		a.Rate = codec.RoundFrameRate(float64(t.to-1) / rtp.Duration(max(last, 1), of.ClockRate).Seconds())
		if a.Dependent, err = t.hasFalseKeyframes(s, of); err != nil {
			return nil, err
		}
	}
	t, isChanged, err := t.applyEdits(trak)
	if isChanged {
		a.ReviseVersion()
	}
	return t, err
}

// hasFalseKeyframes reports whether a table declares every frame a keyframe, although its second frame is none. Some
// muxers omit the stss box.
func (t *sampleTable) hasFalseKeyframes(s *boxScanner, of *index.Track) (isFalse bool, err error) {
	if t.keyframes != nil || of.Framing == 0 {
		return false, nil
	}
	var data []byte
	t.each(1, 2, func(offset, size int64, _ sampleTiming) { data, err = s.Peek(offset, min(size, index.PeekSize)) })
	for nal := range codec.NALUnits(of.Framing.Normalize(data)) {
		if of.Codec.RTP().IsRandomAccess(nal) {
			return false, nil
		}
	}
	return true, err
}

// peakBitrate returns the highest bitrate of track i in any segment, except those that Asset.Bitrates ignores.
func (p *segmentPlanner) peakBitrate(i int, segments []index.Segment) int64 {
	alone := index.Asset{Segments: slices.Clone(segments)}
	for n := range segments {
		alone.Segments[n].Size = p.size(i, n)
	}
	peak, _ := alone.Bitrates()
	return peak
}

// size returns the bytes of track i in segment n, with its share of the moof box.
func (p *segmentPlanner) size(i, n int) int64 {
	t, from, to := p.tables[i], p.starts[i][n], p.starts[i][n+1]
	return t.totalSize(max(from, t.from), max(to, t.from)) + index.TrunEntrySize*int64(to-from) + 72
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
func (p *segmentPlanner) follow(t *sampleTable, of *index.Track) (starts []int) {
	lead := p.tables[0]
	when := func(n int) int64 { // the PTS of video sample n, in this track's ticks
		return rtp.Ticks(p.timeOf(0, n), of.ClockRate) - of.DTSOffset
	}
	t.extendWithSilence(when(lead.to))
	t.prependSilence(when(lead.from), rtp.Ticks(index.MaxStartGap, of.ClockRate))
	last := t.from - t.silence.Leading
	for _, n := range p.starts[0] {
		last = max(last, t.sampleAt(when(n)))
		starts = append(starts, last)
	}
	starts[0], starts[len(starts)-1] = t.from-t.silence.Leading, t.to+t.silence.Frames
	return starts
}

// segments returns the asset's segments, timed by the first track. The last segment lasts until all tracks have ended.
func (p *segmentPlanner) segments() (all []index.Segment) {
	var end time.Duration
	for i, t := range p.tables {
		end = max(end, p.timeOf(i, t.to))
	}
	for n := range len(p.starts[0]) - 1 {
		s := index.Segment{Begins: p.timeOf(0, p.starts[0][n])}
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
func align(a *index.Builder, selected []selectedTrak, first []int64) {
	var early time.Duration
	for i, e := range selected {
		early = max(early, rtp.Duration(e.MediaTime-e.Delay-first[i], a.Tracks[i].ClockRate))
	}
	rate := int64(a.Tracks[0].ClockRate)
	whole := rtp.Ticks(early, int(rate)) // whole video ticks, since audio ticks are finer
	if rtp.Duration(whole, int(rate)) < early {
		whole++
	}
	early = rtp.Duration(whole, int(rate))
	for i, e := range selected {
		a.Tracks[i].DTSOffset = rtp.Ticks(early, a.Tracks[i].ClockRate) - e.MediaTime + e.Delay
	}
}

// sampleAt returns the sample that is being decoded at a time. It returns the first sample for an earlier time, and the
// end index for a later one.
func (t *sampleTable) sampleAt(at int64) int {
	if end := t.endDTS(); at >= end {
		if t.silence.Frames == 0 {
			return t.to
		}
		return t.to + min(int((at-end)/t.silence.Duration), t.silence.Frames)
	}
	if start, _ := t.dts(t.from); at < start && t.silence.Leading > 0 {
		return t.from - int(min((start-at)/t.silence.Duration, int64(t.silence.Leading)))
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
	minTicks, maxTicks := rtp.Ticks(index.MinSegmentDuration, rate), rtp.Ticks(index.MaxKeyframeWait, rate)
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

// applyPlan delays the tracks of a progressive MP4, and moves the starts of its segments, as the asset's plan requires.
func applyPlan(a *index.Builder, p *segmentPlanner) {
	lead := p.tables[0]
	if a.Plan != nil {
		delay := max(0, a.Plan.Starts[0]-p.timeOf(0, lead.from))
		for i := range a.Tracks {
			a.Tracks[i].DTSOffset += rtp.Ticks(delay, a.Tracks[i].ClockRate)
		}
		p.isStart = func(n int) bool { return index.HasNear(a.Plan.Starts, p.timeOf(0, n)) }
	} else if !a.Tracks[0].IsAudio() && lead.keyframes != nil && len(lead.keyframes) <= index.MaxPlanKeyframes {
		a.Keyframes = []time.Duration{p.timeOf(0, lead.from)}
		for _, n := range lead.keyframes {
			if int(n) > lead.from && int(n) < lead.to {
				a.Keyframes = append(a.Keyframes, p.timeOf(0, int(n)))
			}
		}
	}
}
