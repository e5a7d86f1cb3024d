package asset

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/format/media"
)

// maxMatroskaScan is the size in bytes up to which a file without usable Cues is read in full, for an exact index.
const maxMatroskaScan = 16 << 20

// openMatroska indexes a Matroska or WebM file.
func (a *Asset) openMatroska(s *boxScanner) error {
	read := rangesOf(s.ctx, &preloadedFile{s.file, []fileRange{{to: int64(len(s.data)), data: s.data}}})
	file, err := matroska.Open(read, s.size())
	if cause := matroska.Error(""); errors.As(err, &cause) {
		return FormatError(cause)
	} else if err != nil {
		return err
	}
	r := &matroskaReader{file: file}
	head, err := r.readHead(read, int64(len(s.data)))
	if err != nil {
		return err
	}
	omitted := r.selectTracks(head)
	if len(r.tracks) == 0 {
		return noTrackError(omitted)
	}
	start := r.align(head)
	isKeyed, err := r.planCuts(read, head[r.tracks[0].source][0].Time)
	if err != nil {
		return err
	}

	r.addTracks(a, omitted)
	a.Segments = r.segments(start)
	a.Keyed = r.ptsDelay == 0 && isKeyed                           // the index does not say whether a GOP is open
	a.Loop = r.cuts[len(r.cuts)-1].time - start + time.Millisecond // covers rounding
	if lead := &r.tracks[0]; !lead.isAudio() {
		a.Rate = roundFrameRate(1 / frameInterval(head[lead.source]).Seconds())
	}
	if file.IsTruncated {
		a.tracks[0].warnings.add(truncationWarning)
	}
	a.Version = versionHash(s.size(), s.data[:min(len(s.data), 64<<10)], fmt.Append(nil, r.cuts))
	a.reader, a.Weight = r, int64(160*len(r.cuts)+32*cap(file.Cues)+16*maxSeekPoints)
	return nil
}

// A matroskaHead has the first blocks of each video and audio track, from its first keyframe on.
type matroskaHead map[*matroska.Track][]matroska.Block

// readHead reads until it has a block of every supported track, and enough of the video to see how it is reordered.
// The bytes before the offset buffered have been read already.
func (r *matroskaReader) readHead(read matroska.ReadFunc, buffered int64) (matroskaHead, error) {
	const enough = 2 * media.MaxReorderDepth
	head, blocks := matroskaHead{}, r.file.NewReader(read, r.file.FirstCluster, buffered)
	needsMore := func(x *matroska.Track) bool {
		hasEnough := head[x] != nil && x.Kind == media.Audio || len(head[x]) >= media.MaxReorderDepth
		return !hasEnough && matroskaCodecOf(x) != nil
	}
	for b := range blocks.Blocks(r.file.FirstCluster + maxLeadInSize) {
		x := b.Track
		hasStarted := b.IsKey || x.Kind == media.Audio || head[x] != nil
		if !hasStarted || len(head[x]) == enough || matroskaCodecOf(x) == nil {
			continue
		}
		head[x] = append(head[x], b)
		if !slices.ContainsFunc(r.file.Tracks, needsMore) {
			break
		}
	}
	return head, blocks.Err()
}

// align sets the timeline so that the lowest DTS is 0, and returns the time in the file at which the asset starts.
func (r *matroskaReader) align(head matroskaHead) (start time.Duration) {
	lead := &r.tracks[0]
	if !lead.isAudio() {
		r.ptsDelay = reorderDelay(lead, head[lead.source])
	}
	start = head[lead.source][0].Time
	r.shift = r.ptsDelay - start
	for _, blocks := range head {
		start = min(start, blocks[0].Time)
	}
	r.shift = max(r.shift, -start)
	for i := range r.tracks {
		if t := &r.tracks[i]; t.isAudio() && head[t.source] != nil {
			t.origin = rtp.Ticks(head[t.source][0].Time+r.shift, t.ClockRate)
			t.bitrate = t.estimateBitrate(head[t.source])
		}
	}
	return start
}

// reorderDelay returns the time by which each DTS must precede the PTS of the same rank. The SPS declares it, and the
// first frames show it.
func reorderDelay(t *matroskaTrack, blocks []matroska.Block) time.Duration {
	depth := 0
	if params, err := frames.ParseVideoParams(t.Codec.RTP(), t.config.Sets); err == nil {
		depth = params.ReorderDepth
	}
	for i, b := range blocks {
		later := 0
		for _, before := range blocks[:i] {
			later += int(bit(before.Time > b.Time))
		}
		depth = max(depth, later)
	}
	return (time.Duration(depth) * min(frameInterval(blocks), time.Second)).Round(time.Millisecond)
}

// frameInterval returns the declared duration of a video frame, or else the median of some.
func frameInterval(blocks []matroska.Block) time.Duration {
	var times, steps []time.Duration
	for _, b := range blocks {
		times = append(times, b.Time)
	}
	slices.Sort(times)
	for i, at := range times[1:] {
		steps = append(steps, at-times[i])
	}
	slices.Sort(steps)
	steps = append(steps, 0)
	return cmp.Or(blocks[0].Track.FrameDuration, steps[(len(steps)-1)/2], time.Second/25)
}

func (t *matroskaTrack) estimateBitrate(blocks []matroska.Block) int64 {
	var run sampleRun
	for _, b := range blocks {
		for _, data := range b.Frames() {
			run.samples = append(run.samples, sample{data: data, duration: t.frameTicks(data)})
		}
	}
	return run.bitrate(t.ClockRate)
}

// planCuts chooses the cuts, given the time of the first keyframe. Where a large file has no Cues, they are nominal.
// It reports whether all are known to be keyframes.
func (r *matroskaReader) planCuts(read matroska.ReadFunc, start time.Duration) (isKeyed bool, err error) {
	f := r.file
	first, end := matroskaCut{start, f.FirstCluster}, matroskaCut{f.Duration, f.End}
	r.cuts = r.cutsAtCues(first, end)
	hasEnd := len(f.Cues) > 0 && !f.IsTruncated && f.Cues[len(f.Cues)-1].Time < f.Duration
	isSmall := f.End-f.FirstCluster <= maxMatroskaScan
	if !hasEnd || hasLongGap(r.cuts) {
		if isSmall {
			f.Cues, end.time, err = r.scan(read, f.FirstCluster)
		} else {
			end.time, err = r.findEnd(read)
		}
		r.cuts = r.cutsAtCues(first, end)
	}
	switch {
	case err != nil:
		return false, err
	case end.time-start > maxDuration:
		return false, errTooLong
	case end.time <= start:
		return false, malformed("the file is damaged: it ends at %v, before its first frame", end.time)
	}
	r.index.add(end.cluster, end.time) // before the index can be full
	for _, c := range r.cuts {
		r.index.add(c.cluster, c.time)
	}
	isKeyed = !hasLongGap(r.cuts)
	if !isSmall {
		r.cuts = withNominalCuts(r.cuts)
	}
	f.Cues = slices.Clone(slices.DeleteFunc(f.Cues, func(p matroska.CuePoint) bool { return !p.Track.HasText() }))
	return isKeyed, nil
}

// cutsAtCues returns the cuts from first to end, at cue points that are at least minSegmentDuration apart.
func (r *matroskaReader) cutsAtCues(first, end matroskaCut) []matroskaCut {
	cuts := []matroskaCut{first}
	for _, p := range r.file.Cues {
		last := cuts[len(cuts)-1]
		isDue := p.Time-last.time >= minSegmentDuration && p.Time < end.time
		if isDue && p.Track == r.tracks[0].source && p.Cluster >= last.cluster {
			cuts = append(cuts, matroskaCut{p.Time, p.Cluster})
		}
	}
	return append(cuts, end)
}

func hasLongGap(cuts []matroskaCut) bool {
	for i, c := range cuts[1:] {
		if c.time-cuts[i].time >= maxKeyframeWait {
			return true
		}
	}
	return false
}

// withNominalCuts divides the segments that last maxKeyframeWait or more.
func withNominalCuts(cuts []matroskaCut) (all []matroskaCut) {
	for i, next := range cuts[1:] {
		all = append(all, cuts[i])
		if next.time-cuts[i].time < maxKeyframeWait {
			continue
		}
		for at := cuts[i].time + nominalDuration; at+nominalDuration/2 < next.time; at += nominalDuration {
			all = append(all, matroskaCut{time: at})
		}
	}
	return append(all, cuts[len(cuts)-1])
}

// scan reads from an offset to the end of the file. It returns a cue point for each subtitle and each possible cut, and
// the time at which the video and the audio end.
func (r *matroskaReader) scan(read matroska.ReadFunc, from int64) ([]matroska.CuePoint, time.Duration, error) {
	var cues []matroska.CuePoint
	var end, lastCut time.Duration
	blocks := r.file.NewReader(read, from, r.file.End)
	for b := range blocks.Blocks(r.file.End) {
		isCut := r.isLead(&b) && (r.tracks[0].isKeyBlock(&b) || b.Time-lastCut >= maxKeyframeWait)
		if isCut {
			lastCut = b.Time
		}
		if (isCut || b.Track.HasText()) && len(cues) < maxSegmentSamples {
			p := matroska.CuePoint{Track: b.Track, Time: b.Time, Duration: b.Duration, Cluster: b.Cluster}
			cues = append(cues, p)
		}
		if i := slices.IndexFunc(r.tracks, func(t matroskaTrack) bool { return t.source == b.Track }); i >= 0 {
			end = max(end, b.Time+r.tracks[i].blockDuration(&b))
		}
	}
	return cues, end, blocks.Err()
}

// findEnd returns the time at which the last cluster ends.
func (r *matroskaReader) findEnd(read matroska.ReadFunc) (time.Duration, error) {
	for size := int64(peekSize); size <= maxEmptyTailSize; size *= 2 {
		if _, end, err := r.scan(read, max(r.file.FirstCluster, r.file.End-size)); end > 0 || err != nil {
			return end, err
		}
	}
	return 0, malformed("no frames in the last %d bytes", maxEmptyTailSize)
}

// segments returns the asset's segments. The first one includes audio that starts well before the video.
func (r *matroskaReader) segments(start time.Duration) (all []Segment) {
	for i, to := range r.cuts[1:] {
		from := r.cuts[i].time
		size := max(0, r.index.offsetAt(to.time)-r.index.offsetAt(from))
		if i == 0 && from-start > maxStartGap {
			from = start
		}
		all = append(all, Segment{from + r.shift, to.time - from, size})
	}
	return all
}
