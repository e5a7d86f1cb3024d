package mp4file

import (
	"cmp"
	"math"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

// An edit list can start or end between keyframes. The frames that it hides must still be decoded, and a stream has no
// way to mark them: an edit list in the init segment makes browsers drop the keyframe. So they stay, but take almost no
// time, and the audio that belongs to them is dropped.

const (
	// hiddenFrameDuration is the time that each frame of a hidden lead-in takes. It limits the burst over RTP, and
	// keeps timestamps distinct in players that count milliseconds.
	hiddenFrameDuration = time.Millisecond
	// minLeadIn is the shortest lead-in that is not a rounding error.
	minLeadIn = 10 * time.Millisecond
	// maxEditedSamples bounds the samples of a track that is retimed. It allows 23 hours at 25 frames per second.
	maxEditedSamples = 1 << 21
)

// applyEdits returns the samples that a track's edit list needs, and sets trak.Edit to the single edit that presents
// them. isChanged reports whether the start of the track differs from that in the file.
func (t *sampleTable) applyEdits(trak *selectedTrak) (edited *sampleTable, isChanged bool, err error) {
	e := trak.EditListEntry
	isVideo := trak.Kind == media.Video
	from, to := t.editRange(e, isVideo)
	hasLeadIn := isVideo && from < to && rtp.Duration(e.MediaTime-t.pts(from), trak.Timescale) >= minLeadIn
	if len(trak.edits) > 1 || hasLeadIn && to-from <= maxEditedSamples {
		samples, err := t.editedSamples(trak)
		if err != nil {
			return nil, false, err
		}
		trak.EditListEntry = bmff.EditListEntry{Delay: e.Delay}
		return t.withSamples(samples), true, nil
	}
	if t.from, t.to = from, to; from == to {
		return nil, false, errEmptyEdit
	}
	return t, e.Delay > 0 || isVideo && (from > 0 || t.pts(from) != e.MediaTime), nil
}

var errEmptyEdit = index.Malformed("the edit list selects no samples")

// editRange returns the samples [from, to) that a decoder needs in order to present an edit.
func (t *sampleTable) editRange(e bmff.EditListEntry, isVideo bool) (from, to int) {
	if e.MediaTime > 0 {
		from = min(t.sampleAt(e.MediaTime), t.to-1)
		for from > 0 && (t.pts(from) > e.MediaTime || !t.isKeyframe(from)) {
			from--
		}
		if !isVideo && t.keyframes == nil && from > 0 {
			from-- // an audio decoder needs the previous frame
		}
	}
	if e.Duration == 0 {
		return from, t.to
	}
	end := e.MediaTime + e.Duration
	for to = min(t.to, t.sampleAt(end)+media.MaxReorderDepth); to > from && t.pts(to-1) >= end; {
		to--
	}
	return from, to
}

// An editedSample is a sample with its PTS on the timeline of the edit list, where the first edit starts at 0.
type editedSample struct {
	sampleTiming
	offset, size, pts int64
	order             int64 // by edit and original PTS, for the frames that are hidden at one cut
}

// editedSamples returns the samples of all edits in decoding order. Their PTS are distinct.
func (t *sampleTable) editedSamples(trak *selectedTrak) (all []editedSample, err error) {
	start, budget := -trak.Delay, min(maxEditedSamples, 4*t.to+1<<16) // edits may repeat samples
	for i, e := range trak.edits {
		start += e.Delay
		from, to := t.editRange(e, trak.Kind == media.Video)
		if budget -= to - from + media.MaxReorderDepth; budget < 0 && len(trak.edits) > 1 {
			return nil, index.Malformed("the edit list selects too many samples; remux the file")
		}
		if e.MediaTime >= t.ptsOrEnd(t.to) {
			to = from
		}
		n, isFirst, duration := from, len(all) == 0, cmp.Or(e.Duration, math.MaxInt64)
		t.each(from, to, func(offset, size int64, timing sampleTiming) {
			at := t.pts(n) - e.MediaTime
			n++
			middle := at + int64(timing.duration/2) // audio is cut at the nearest frame boundary
			if trak.Kind != media.Video && (middle < 0 && !isFirst || middle >= duration) {
				return
			}
			order := int64(i)<<40 + at
			if trak.Kind == media.Video && !isFirst {
				at = max(at, 0)
			}
			all = append(all, editedSample{timing, offset, size, start + min(at, duration), order})
		})
		if start += e.Duration; start > rtp.Ticks(index.MaxDuration, trak.Timescale) {
			return nil, index.ErrTooLong
		}
	}
	if all == nil {
		return nil, errEmptyEdit
	}
	spreadHidden(all, trak)
	return all, nil
}

// spreadHidden gives the hidden frames their PTS. The lead-in ends at time 0. Frames that are hidden at a later cut all
// have the time of that cut, and are moved one tick apart.
func spreadHidden(all []editedSample, trak *selectedTrak) {
	byPTS := make([]*editedSample, len(all))
	leadIn, step := 0, max(1, rtp.Ticks(hiddenFrameDuration, trak.Timescale))
	for i := range all {
		if byPTS[i] = &all[i]; all[i].pts < 0 && trak.Kind == media.Video {
			leadIn++
		}
	}
	slices.SortStableFunc(byPTS, func(a, b *editedSample) int {
		return cmp.Or(cmp.Compare(a.pts, b.pts), cmp.Compare(a.order, b.order))
	})
	for i, s := range byPTS {
		if i < leadIn {
			s.pts = int64(i-leadIn) * step
		} else if i > 0 {
			s.pts = max(s.pts, byPTS[i-1].pts+1)
		}
	}
}

// withSamples returns a table of the given samples. Each DTS is the PTS of an earlier frame in presentation order, so
// that DTS increase and never exceed their PTS.
func (t *sampleTable) withSamples(all []editedSample) *sampleTable {
	times := make([]int64, len(all))
	for i, s := range all {
		times[i] = s.pts
	}
	slices.Sort(times)
	depth := 0
	for i, s := range all {
		rank, _ := slices.BinarySearch(times, s.pts)
		depth = max(depth, i-rank)
	}
	step := max(1, times[min(1, len(times)-1)]-times[0])
	dts := func(n int) int64 { return times[max(0, n-depth)] - int64(max(0, depth-n))*step }
	edited := &sampleTable{to: len(all), silence: t.silence}
	for n, s := range all {
		if n+1 < len(all) {
			s.duration = uint32(min(dts(n+1)-dts(n), math.MaxInt32))
		}
		edited.stts = append(edited.stts, sttsRun{uint32(n), s.duration, dts(n)})
		edited.ctts = append(edited.ctts, cttsRun{uint32(n), int32(s.pts - dts(n))})
		edited.sizes = append(edited.sizes, uint32(s.size))
		edited.chunks = append(edited.chunks, mp4Chunk{s.offset, uint32(n), s.entry})
		if s.isKey && t.keyframes != nil {
			edited.keyframes = append(edited.keyframes, uint32(n))
		}
	}
	return edited
}

// setStart sets LeadIn, and extends the first segment back to the start of audio that precedes the video. first has the
// PTS of each track's first sample in the file, or noSamples.
func setStart(a *index.Builder, selected []selectedTrak, first []int64) {
	start, s := time.Duration(math.MaxInt64), &a.Segments[0]
	for i, at := range first {
		if t := &a.Tracks[i]; at != noSamples {
			start = min(start, rtp.Duration(max(at, selected[i].MediaTime)+t.DTSOffset, t.ClockRate))
		}
	}
	switch lead := s.Begins - start; {
	case lead > index.MaxStartGap && first[0] != noSamples:
		s.Begins, s.Lasts = start, s.Lasts+lead
	case first[0] < selected[0].MediaTime && !a.Tracks[0].IsAudio() && -lead < s.Lasts:
		a.LeadIn = max(0, -lead).Round(time.Millisecond)
	}
}
