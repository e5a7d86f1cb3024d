package asset

import (
	"math"
	"sort"
	"time"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// openProgressive indexes an MP4 whose moov box describes all samples. It chooses the segment boundaries, and converts
// the sample tables to a compactSampleIndex.
func (a *Asset) openProgressive(size int64, moov *box.MoovBox, selected []selectedTrak) error {
	plan := &segmentPlanner{}
	for i := range selected {
		t, err := newSampleTable(selected[i].Mdia.Minf.Stbl, size, a.tracks[i].Rate)
		if err != nil {
			return err
		}
		t.silence = silenceFor(selected[i].Mdia.Minf.Stbl.Stsd, int64(a.tracks[i].Rate))
		plan.tracks = append(plan.tracks, t)
	}
	lead, video := plan.tracks[0], a.tracks[0].Width > 0
	if video && lead.keyframes != nil && len(lead.keyframes) == 0 {
		return malformed("the video has no keyframe")
	}
	first, err := plan.trim(selected, a.tracks)
	if err != nil {
		return err
	}
	plan.dtsOffsets = a.align(selected, first)
	a.Keyed = plan.planBoundaries(a.tracks)
	a.Segments = plan.segments(a.tracks)
	a.Loop = a.Duration()
	for i, t := range plan.tracks {
		at, ticks := t.dts(t.to + t.silence.frames - 1)
		// The extra millisecond covers rounding errors.
		a.Loop = max(a.Loop, rtp.Duration(at+int64(ticks)-first[i], a.tracks[i].Rate)+time.Millisecond)
	}
	if video && lead.to-lead.from > 1 {
		last, _ := lead.dts(lead.to - 1)
		a.Rate = roundFrameRate(
			float64(lead.to-lead.from-1) / rtp.Duration(max(last-first[0], 1), a.tracks[0].Rate).Seconds())
	}
	index := make(compactSampleIndex, len(plan.tracks))
	a.reader, a.Weight = index, int64(24*cap(a.Segments))
	for i, t := range plan.tracks {
		index[i] = t.pack(plan.starts[i], plan.dtsOffsets[i])
		a.Weight += index[i].memorySize()
	}
	return nil
}

// trim drops the samples outside the edit lists, and returns the DTS of each track's first remaining sample. It keeps
// earlier video that is needed to decode the first frame, and the audio that accompanies that video.
func (p *segmentPlanner) trim(selected []selectedTrak, tracks []track) (first []int64, err error) {
	var from time.Duration
	for i, t := range p.tracks {
		e := &selected[i]
		start := e.MediaTime
		if i > 0 {
			start += rtp.Ticks(from, tracks[i].Rate) - e.Delay
		}
		if err := t.trim(e, start); err != nil {
			return nil, err
		}
		if i == 0 {
			from = rtp.Duration(t.pts(t.from)-e.MediaTime+e.Delay, tracks[i].Rate)
		}
		at, _ := t.dts(t.from)
		first = append(first, at)
	}
	return first, nil
}

// planBoundaries chooses the first sample of each segment: by keyframes in the first track, and by time in the others.
// It reports whether every segment starts with a keyframe.
func (p *segmentPlanner) planBoundaries(tracks []track) (isKeyed bool) {
	p.starts = make([][]int, len(p.tracks))
	lead, rate := p.tracks[0], tracks[0].Rate
	p.starts[0], isKeyed = lead.segmentStarts(rate, tracks[0].Width > 0)
	for i := 1; i < len(p.tracks); i++ {
		t := p.tracks[i]
		when := func(n int) int64 { // the PTS of video sample n, in this track's ticks
			return rtp.Ticks(rtp.Duration(lead.ptsOrEnd(n)+p.dtsOffsets[0], rate), tracks[i].Rate) - p.dtsOffsets[i]
		}
		t.extendWithSilence(when(lead.to))
		last := t.from
		for _, n := range p.starts[0] {
			last = max(last, t.sampleAt(when(n)))
			p.starts[i] = append(p.starts[i], last)
		}
		p.starts[i][0], p.starts[i][len(p.starts[i])-1] = t.from, t.to+t.silence.frames
	}
	return isKeyed
}

// segments returns the asset's segments, timed by the first track. The last segment lasts until all tracks have ended.
func (p *segmentPlanner) segments(tracks []track) (all []Segment) {
	var end time.Duration
	for i, t := range p.tracks {
		end = max(end, rtp.Duration(t.ptsOrEnd(t.to)+p.dtsOffsets[i], tracks[i].Rate))
	}
	start := func(n int) time.Duration {
		return rtp.Duration(p.tracks[0].ptsOrEnd(p.starts[0][n])+p.dtsOffsets[0], tracks[0].Rate)
	}
	for n := range len(p.starts[0]) - 1 {
		s := Segment{Begins: start(n)}
		if s.Lasts = end - s.Begins; n < len(p.starts[0])-2 {
			s.Lasts = start(n+1) - s.Begins
		}
		for i, t := range p.tracks {
			from, to := p.starts[i][n], p.starts[i][n+1]
			s.Size += t.totalSize(from, to) + 16*int64(to-from) + 72 // includes the moof box
		}
		all = append(all, s)
	}
	return all
}

// align offsets the tracks as their edit lists require, and delays all of them equally so that no DTS is negative.
// first has the first DTS of each track. It returns the offset of each track.
func (a *Asset) align(selected []selectedTrak, first []int64) (shift []int64) {
	var early time.Duration
	for i, e := range selected {
		early = max(early, rtp.Duration(e.MediaTime-e.Delay-first[i], a.tracks[i].Rate))
	}
	rate := int64(a.tracks[0].Rate)
	whole := rtp.Ticks(early, int(rate)) // whole video ticks, since audio ticks are finer
	if rtp.Duration(whole, int(rate)) < early {
		whole++
	}
	early = rtp.Duration(whole, int(rate))
	for i, e := range selected {
		a.tracks[i].dtsOffset = rtp.Ticks(early, a.tracks[i].Rate) - e.MediaTime + e.Delay
		shift = append(shift, a.tracks[i].dtsOffset)
	}
	return shift
}

// trim drops the samples that lie after the end of the track's edit list. It also drops those before the time from,
// except the ones that a decoder needs in order to start at that time.
func (t *sampleTable) trim(e *selectedTrak, from int64) error {
	if from > 0 {
		n := min(t.sampleAt(from), t.to-1)
		for n > 0 && (t.pts(n) > from || !t.isKeyframe(n)) {
			n--
		}
		if t.keyframes == nil && n > 0 {
			n-- // an audio decoder needs the previous frame
		}
		t.from = n
	}
	if end := e.MediaTime + e.Duration; e.Duration > 0 {
		for t.to > t.from && t.pts(t.to-1) >= end {
			t.to--
		}
	}
	if t.from == t.to {
		return malformed("the edit list selects no samples")
	}
	return nil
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
	for k := max(t.from, t.to-16); k < t.to; k++ { // with B-frames, the last sample need not have the highest PTS
		_, ticks := t.dts(k)
		end = max(end, t.pts(k)+int64(ticks))
	}
	return end
}

// segmentStarts returns the first sample of each segment followed by the end index, and whether all are keyframes.
func (t *sampleTable) segmentStarts(rate int, video bool) (starts []int, isKeyed bool) {
	starts, isKeyed = []int{t.from}, true
	minTicks, maxTicks := rtp.Ticks(minSegmentDuration, rate), rtp.Ticks(maxKeyframeWait, rate)
	start, _ := t.dts(t.from)
	for n := t.from + 1; n < t.to; n++ {
		at, _ := t.dts(n)
		if at-start < minTicks { // saves the keyframe lookup for most samples
			continue
		}
		key := t.isKeyframe(n)
		if !key && at-start < maxTicks {
			continue
		}
		starts, start, isKeyed = append(starts, n), at, isKeyed && key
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
