// Package mkvfile indexes Matroska and WebM files, with or without Cues.
package mkvfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// maxScanSize is the size in bytes up to which a file without usable Cues is read in full, for an exact index.
const maxScanSize = 16 << 20

// Open indexes a Matroska or WebM file.
func Open(a *index.Builder, s *index.Source) error {
	read := rangesOf(s.Ctx, s.Preloaded())
	file, err := matroska.Open(read, s.Size())
	if cause := matroska.Error(""); errors.As(err, &cause) {
		return index.FormatError(cause)
	} else if err != nil {
		return err
	}
	r := &reader{file: file, audioRates: map[*matroska.Track]byteRate{}}
	head, foreign, err := r.readHead(read, int64(len(s.Data)))
	if err != nil {
		return err
	}
	omitted := r.selectTracks(head)
	if len(r.tracks) == 0 {
		r.tracks, head = r.foreignLead(foreign), foreign
	}
	if len(r.tracks) == 0 {
		return noTrackError(omitted)
	}
	start := r.align(head)
	isKeyed, err := r.planCuts(read, head[r.tracks[0].source][0].Time)
	if err != nil {
		return err
	}

	r.addTracks(a, omitted)
	a.Segments = r.segments(start, r.unusedByteRate(len(a.Tracks)))
	r.addForeignTracks(a, foreign)
	a.Keyed = r.ptsDelay == 0 && isKeyed                           // the index does not say whether a GOP is open
	a.Loop = r.cuts[len(r.cuts)-1].time - start + time.Millisecond // covers rounding
	if lead := &r.tracks[0]; !lead.IsAudio() {
		a.Rate = codec.RoundFrameRate(1 / frameInterval(head[lead.source]).Seconds())
	}
	if file.IsTruncated {
		a.Tracks[0].Warnings.Add(index.TruncationWarning)
	}
	a.Version = index.VersionHash(s.Size(), s.Data[:min(len(s.Data), 64<<10)], fmt.Append(nil, r.cuts),
		a.Tracks[0].Matrix)
	a.Reader, a.Weight = r, int64(160*len(r.cuts)+40*cap(file.Cues)+16*index.MaxSeekPoints)
	return nil
}

// A firstBlocks has the first blocks of each video and audio track, from its first keyframe on.
type firstBlocks map[*matroska.Track][]matroska.Block

// readHead reads until it has a block of every supported track, and enough of the video to see how it is reordered.
// The bytes before the offset buffered have been read already. foreign has the unsupported audio on the way.
func (r *reader) readHead(read matroska.ReadFunc, buffered int64) (head, foreign firstBlocks, err error) {
	const enough = 2 * media.MaxReorderDepth
	head, foreign = firstBlocks{}, firstBlocks{}
	blocks := r.file.NewReader(read, r.file.FirstCluster, buffered)
	needsMore := func(x *matroska.Track) bool {
		hasEnough := head[x] != nil && x.Kind == media.Audio || len(head[x]) >= media.MaxReorderDepth
		return !hasEnough && describerOf(x) != nil
	}
	for b := range blocks.Blocks(r.file.FirstCluster + index.MaxLeadInSize) {
		x := b.Track
		if x.Kind == media.Audio {
			r.audioRates[x] = r.audioRates[x].with(&b)
			if describerOf(x) == nil && len(foreign[x]) < enough {
				foreign[x] = append(foreign[x], b)
			}
		}
		if len(foreign[x]) == enough && !slices.ContainsFunc(r.file.Tracks, needsMore) {
			break // no track is supported
		}
		hasStarted := b.IsKey || x.Kind == media.Audio || head[x] != nil
		if !hasStarted || len(head[x]) == enough || describerOf(x) == nil {
			continue
		}
		head[x] = append(head[x], b)
		if !slices.ContainsFunc(r.file.Tracks, needsMore) {
			break
		}
	}
	return head, foreign, blocks.Err()
}

// align sets the timeline so that the lowest DTS is 0, and returns the time in the file at which the asset starts.
func (r *reader) align(head firstBlocks) (start time.Duration) {
	lead := &r.tracks[0]
	if !lead.IsAudio() {
		r.ptsDelay = reorderDelay(lead, head[lead.source])
	}
	start = head[lead.source][0].Time
	r.shift = r.ptsDelay - start
	for _, blocks := range head {
		start = min(start, blocks[0].Time)
	}
	r.shift = max(r.shift, -start)
	for i := range r.tracks {
		if t := &r.tracks[i]; t.IsAudio() && head[t.source] != nil {
			t.origin = rtp.Ticks(head[t.source][0].Time+r.shift, t.ClockRate)
			t.Bitrate = t.estimateBitrate(head[t.source])
		}
	}
	return start
}

// reorderDelay returns the time by which each DTS must precede the PTS of the same rank. The SPS declares it, and the
// first frames show it.
func reorderDelay(t *track, blocks []matroska.Block) time.Duration {
	depth := 0
	if params, err := media.ParseVideoParams(t.Codec.RTP(), t.Decoder.Sets); err == nil {
		depth = params.ReorderDepth
	}
	for i, b := range blocks {
		later := 0
		for _, before := range blocks[:i] {
			if before.Time > b.Time {
				later++
			}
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

func (t *track) estimateBitrate(blocks []matroska.Block) int64 {
	var run index.SampleRun
	for _, b := range blocks {
		for _, data := range b.Frames() {
			run.Samples = append(run.Samples, index.Sample{Data: data, Duration: t.frameTicks(data)})
		}
	}
	return run.Bitrate(t.ClockRate)
}

// planCuts chooses the cuts, given the time of the first keyframe. Where a large file has no Cues, they are nominal.
// It reports whether all are known to be keyframes.
func (r *reader) planCuts(read matroska.ReadFunc, start time.Duration) (isKeyed bool, err error) {
	f := r.file
	first, end := cut{start, f.FirstCluster}, cut{f.Duration, f.End}
	r.cuts = r.cutsAtCues(first, end)
	hasEnd := len(f.Cues) > 0 && !f.IsTruncated && f.Cues[len(f.Cues)-1].Time < f.Duration
	isSmall := f.End-f.FirstCluster <= maxScanSize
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
	case end.time-start > index.MaxDuration:
		return false, index.ErrTooLong
	case end.time <= start:
		return false, index.Malformed("the file is damaged: it ends at %v, before its first frame", end.time)
	}
	r.index.Add(end.cluster, end.time) // before the index can be full
	for _, c := range r.cuts {
		r.index.Add(c.cluster, c.time)
	}
	isKeyed = !hasLongGap(r.cuts)
	if !isSmall {
		r.cuts = withNominalCuts(r.cuts)
	}
	f.Cues = slices.Clone(slices.DeleteFunc(f.Cues, func(p matroska.CuePoint) bool { return !p.Track.HasText() }))
	return isKeyed, nil
}

// cutsAtCues returns the cuts from first to end, at cue points that are at least MinSegmentDuration apart.
func (r *reader) cutsAtCues(first, end cut) []cut {
	cuts := []cut{first}
	for _, p := range r.file.Cues {
		last := cuts[len(cuts)-1]
		isDue := p.Time-last.time >= index.MinSegmentDuration && p.Time < end.time
		if isDue && p.Track == r.tracks[0].source && p.Cluster >= last.cluster {
			cuts = append(cuts, cut{p.Time, p.Cluster})
		}
	}
	return append(cuts, end)
}

func hasLongGap(cuts []cut) bool {
	for i, c := range cuts[1:] {
		if c.time-cuts[i].time >= index.MaxKeyframeWait {
			return true
		}
	}
	return false
}

// withNominalCuts divides the segments that last MaxKeyframeWait or more.
func withNominalCuts(cuts []cut) (all []cut) {
	for i, next := range cuts[1:] {
		all = append(all, cuts[i])
		if next.time-cuts[i].time < index.MaxKeyframeWait {
			continue
		}
		for at := cuts[i].time + nominalDuration; at+nominalDuration/2 < next.time; at += nominalDuration {
			all = append(all, cut{time: at})
		}
	}
	return append(all, cuts[len(cuts)-1])
}

// scan reads from an offset to the end of the file. It returns a cue point for each subtitle and each possible cut, and
// the time at which the video and the audio end.
func (r *reader) scan(read matroska.ReadFunc, from int64) ([]matroska.CuePoint, time.Duration, error) {
	var cues []matroska.CuePoint
	var end, lastCut time.Duration
	blocks := r.file.NewReader(read, from, r.file.End)
	for b := range blocks.Blocks(r.file.End) {
		isCut := r.isLead(&b) && (r.tracks[0].isKeyBlock(&b) || b.Time-lastCut >= index.MaxKeyframeWait)
		if isCut {
			lastCut = b.Time
		}
		if (isCut || b.Track.HasText()) && len(cues) < index.MaxSegmentSamples {
			p := matroska.CuePoint{Track: b.Track, Time: b.Time, Duration: b.Duration, Cluster: b.Cluster}
			cues = append(cues, p)
		}
		if i := slices.IndexFunc(r.tracks, func(t track) bool { return t.source == b.Track }); i >= 0 {
			end = max(end, b.Time+r.tracks[i].blockDuration(&b))
		}
	}
	return cues, end, blocks.Err()
}

// findEnd returns the time at which the last cluster ends.
func (r *reader) findEnd(read matroska.ReadFunc) (time.Duration, error) {
	for size := int64(index.PeekSize); size <= index.MaxEmptyTailSize; size *= 2 {
		if _, end, err := r.scan(read, max(r.file.FirstCluster, r.file.End-size)); end > 0 || err != nil {
			return end, err
		}
	}
	return 0, index.Malformed("no frames in the last %d bytes", index.MaxEmptyTailSize)
}

// segments returns the asset's segments. The first one includes audio that starts well before the video. Their
// sizes leave out some bytes per second.
func (r *reader) segments(start time.Duration, unused float64) (all []index.Segment) {
	for i, to := range r.cuts[1:] {
		from := r.cuts[i].time
		size := max(0, r.index.OffsetAt(to.time)-r.index.OffsetAt(from))
		size = max(size-int64(unused*(to.time-from).Seconds()), size/20)
		if i == 0 && from-start > index.MaxStartGap {
			from = start
		}
		all = append(all, index.Segment{Begins: from + r.shift, Lasts: to.time - from, Size: size})
	}
	return all
}

// A byteRate measures a track from its first block to the start of its latest.
type byteRate struct {
	start     time.Duration
	size      int
	perSecond float64
}

func (x byteRate) with(b *matroska.Block) byteRate {
	if x.size == 0 {
		x.start = b.Time
	} else if b.Time > x.start {
		x.perSecond = float64(x.size) / (b.Time - x.start).Seconds()
	}
	for _, frame := range b.Frames() {
		x.size += len(frame)
	}
	return x
}

// unusedByteRate returns the bytes per second of the audio outside the first n tracks. Of the alternates, it counts
// only those with a constant bitrate, so that the rest is not underestimated.
func (r *reader) unusedByteRate(n int) (sum float64) {
	for _, x := range r.file.Tracks {
		i := slices.IndexFunc(r.tracks, func(t track) bool { return t.source == x })
		if i < 0 || i >= n && strings.Contains(x.CodecID, "AC3") {
			sum += r.audioRates[x].perSecond
		}
	}
	return sum
}
