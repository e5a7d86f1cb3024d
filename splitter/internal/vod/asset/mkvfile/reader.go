package mkvfile

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/vod/asset/index"
)

// reader is the SegmentReader of a Matroska file. A segment has the blocks from one cut to the next in file
// order, so no frame is lost or repeated, however the tracks are interleaved.
type reader struct {
	file     *matroska.File
	tracks   []track       // Builder.Tracks and the alternate audio; the first is the lead track
	cuts     []cut         // of each segment, and the end of the file
	shift    time.Duration // from the file's times to the asset's
	ptsDelay time.Duration // PTS minus DTS of video that is not reordered

	audioRates map[*matroska.Track]byteRate // at the start of the file

	resolved sync.Map // of cut, by segment number; see cut
	index    index.SeekIndex
}

// A cut is the first block of the lead track at or after a time and a cluster. If cluster is 0, the cut is
// nominal: it has yet to be moved to a keyframe.
type cut struct {
	time    time.Duration
	cluster int64
}

const (
	// blockRounding covers the rounding of two timestamps, which are usually in milliseconds.
	blockRounding = 2 * time.Millisecond
	// maxAudioDrift is how far audio timestamps may deviate from the count of samples before they are followed.
	maxAudioDrift = 15 * time.Millisecond
	// maxBlockSkew is how far from its segment a block's time may be. Beyond that, it is damaged.
	maxBlockSkew = time.Minute
	// nominalDuration is the distance between nominal cuts. It covers the default GOP of x264, 250 frames.
	nominalDuration = 10 * time.Second
)

const damageWarning = "the file is damaged; some frames are left out"

func (r *reader) isLead(b *matroska.Block) bool { return b.Track == r.tracks[0].source }

func (r *reader) reaches(b *matroska.Block, c cut) bool {
	return r.isLead(b) && b.Cluster >= c.cluster && b.Time >= c.time-blockRounding
}

func rangesOf(ctx context.Context, f index.File) matroska.ReadFunc {
	return func(from, to int64) ([]byte, error) { return f.Range(ctx, from, to) }
}

// cut returns the start of segment n. It moves a nominal cut back to the last keyframe within nominalDuration, if
// there is one. The result does not depend on where the search began, so it is the same on every edge.
func (r *reader) cut(read matroska.ReadFunc, n int) (cut, error) {
	nominal := r.cuts[min(n, len(r.cuts)-1)]
	if nominal.cluster != 0 {
		return nominal, nil
	}
	if c, ok := r.resolved.Load(n); ok {
		return c.(cut), nil
	}
	earliest := nominal.time - nominalDuration + 2*blockRounding
	from, err := r.seek(read, earliest)
	if err != nil {
		return nominal, err
	}
	c, blocks := cut{nominal.time, r.file.End}, r.file.NewReader(read, from, r.index.OffsetAt(nominal.time))
	for b := range blocks.Blocks(from + index.MaxSegmentSize) {
		if !r.isLead(&b) || b.Time < earliest {
			continue
		}
		isLate := b.Time > nominal.time+blockRounding
		isKeyframe := r.tracks[0].isKeyBlock(&b)
		if isKeyframe && !isLate || isLate && c.cluster == r.file.End {
			c = cut{b.Time, b.Cluster}
		}
		if isLate {
			break
		}
	}
	if blocks.Err() == nil {
		r.resolved.Store(n, c)
		r.index.Add(c.cluster, c.time)
	}
	return c, blocks.Err()
}

// seek returns the offset of a cluster shortly before a time, by interpolation search.
func (r *reader) seek(read matroska.ReadFunc, to time.Duration) (int64, error) {
	const clusterDuration = 5 * time.Second // the usual maximum
	to -= time.Second                       // a cluster may start with a frame that is shown before earlier ones
	a, b := r.index.Bracket(func(p index.SeekPoint) bool { return p.Time > to })
	for n := 1; n <= index.MaxProbes && to-a.Time > nominalDuration && b.Offset-a.Offset > index.PeekSize; n++ {
		share := min(float64(to-clusterDuration-a.Time)/float64(b.Time-a.Time), 1)
		if n%3 == 0 { // bisect, in case the bitrate varies too much to interpolate
			share = 0.5
		}
		at := a.Offset + int64(share*float64(b.Offset-a.Offset))
		blocks, found := r.file.NewReader(read, at, 0), b
		for block := range blocks.Blocks(min(b.Offset, at+index.MaxProbeSize)) {
			if r.isLead(&block) {
				found = index.SeekPoint{Offset: block.Cluster, Time: block.Time}
				r.index.Add(found.Offset, found.Time)
				break
			}
		}
		if err := blocks.Err(); err != nil {
			return 0, err
		}
		if found.Time <= to {
			a = found
		} else {
			b = index.SeekPoint{Offset: at, Time: found.Time}
		}
	}
	return a.Offset, nil
}

// A frameRun collects the frames of one track in a segment.
type frameRun struct {
	track  *track
	frames []timedFrame

	first   time.Duration // the PTS of the first frame in the next segment
	next    time.Duration // the lowest PTS in the next segment
	hasNext bool
	isDone  bool // next is final
}

// A timedFrame is a frame with the time of its block.
type timedFrame struct {
	data           []byte
	time           time.Duration
	isKey, isLaced bool // isLaced: it is not the first of its block
}

// ReadSegment implements index.SegmentReader.
func (r *reader) ReadSegment(ctx context.Context, f index.File, n int, tracks []int, sink index.SampleSink) error {
	read := rangesOf(ctx, f)
	from, err := r.cut(read, n)
	if err != nil {
		return err
	}
	to, err := r.cut(read, n+1)
	if err != nil {
		return err
	}
	runs := make([]frameRun, len(tracks))
	for k, i := range tracks {
		runs[k] = frameRun{track: &r.tracks[i], next: to.time}
	}
	if err := r.collect(read, n, [2]cut{from, to}, runs); err != nil {
		return err
	}
	for k := range runs {
		var s index.SampleRun
		switch t := runs[k].track; {
		case t.ForeignFormat != "":
			s = r.foreignSamples(&runs[k])
		case t.IsAudio():
			s = r.audioSamples(&runs[k], from.time, n == 0)
		default:
			s = r.videoSamples(&runs[k])
		}
		s.Emit(sink, k+1)
	}
	return nil
}

// collect fills runs with the frames of segment n, which lies between two cuts. It reads on until it knows where each
// track continues, but not beyond the next segment.
func (r *reader) collect(read matroska.ReadFunc, n int, cuts [2]cut, runs []frameRun) error {
	from, to := cuts[0], cuts[1]
	if to.cluster-from.cluster > index.MaxSegmentSize {
		return index.ErrSegmentTooLarge
	}
	blocks := r.file.NewReader(read, from.cluster, to.cluster+min(index.ProbeSize, (to.cluster-from.cluster)/8))
	room, count := index.ByteBudget(index.MaxSegmentSize), 0
	hasStarted, hasEnded := false, false
	for b := range blocks.Blocks(to.cluster + index.MaxSegmentSize) {
		hasStarted, hasEnded = hasStarted || r.reaches(&b, from), hasEnded || r.reaches(&b, to)
		if hasEnded && b.Time > to.time+time.Second {
			if limit, err := r.cut(read, n+2); err != nil || r.reaches(&b, limit) {
				return err
			}
		}
		k := slices.IndexFunc(runs, func(x frameRun) bool { return x.track.source == b.Track })
		isEarlyAudio := n == 0 && b.Track.Kind == media.Audio
		switch {
		case k < 0 || !hasStarted && !isEarlyAudio:
		case b.Time < from.time-maxBlockSkew || !hasEnded && b.Time > to.time+maxBlockSkew:
			blocks.IsDamaged = true
		case hasEnded:
			runs[k].lookAhead(&b)
		case n > 0 || !r.tracks[0].precedesStart(&b, from.time):
			added, size := runs[k].add(&b)
			if count += added; !room.Take(size) || count > index.MaxSegmentSamples {
				return index.ErrSegmentTooLarge
			}
		}
		if !slices.ContainsFunc(runs, func(x frameRun) bool { return !x.isDone }) {
			break
		}
	}
	if blocks.IsDamaged && blocks.Err() == nil {
		r.tracks[0].Warnings.Add(damageWarning)
	}
	return blocks.Err()
}

// add appends the frames of a block, and returns their number and their size.
func (x *frameRun) add(b *matroska.Block) (count, size int) {
	frames, isKey := b.Frames(), x.track.isKeyBlock(b)
	if frames == nil {
		x.track.Warnings.Add(damageWarning)
	}
	for i, data := range frames {
		data = x.track.Normalize(data, 0, isKey)
		x.frames = append(x.frames, timedFrame{data, b.Time, isKey, i > 0})
		size += len(data)
	}
	return len(frames), size
}

// lookAhead notes a block of the next segment. In an open GOP, some frames after the first are shown before it.
func (x *frameRun) lookAhead(b *matroska.Block) {
	switch {
	case x.isDone:
	case !x.hasNext:
		x.next, x.hasNext, x.isDone = b.Time, true, x.track.IsAudio()
		x.first = b.Time
	case b.Time < x.first:
		x.next = min(x.next, b.Time)
	default:
		x.isDone = true
	}
}

// videoSamples gives the frames their DTS, which Matroska does not store: the PTS in ascending order, less ptsDelay.
func (r *reader) videoSamples(x *frameRun) (s index.SampleRun) {
	n := len(x.frames)
	if n == 0 {
		return s
	}
	ticks := func(at time.Duration) int64 { return rtp.Ticks(at+r.shift, x.track.ClockRate) }
	delay, pts := rtp.Ticks(r.ptsDelay, x.track.ClockRate), make([]int64, n)
	for i, f := range x.frames {
		pts[i] = ticks(f.time)
		if f.isLaced {
			pts[i] = pts[i-1] + rtp.Ticks(x.track.source.FrameDuration, x.track.ClockRate)
		}
	}
	dts := append(slices.Sorted(slices.Values(pts)), ticks(x.next))
	for i := range dts {
		dts[i] -= delay
	}
	for i := n - 1; i > 0 && delay > 0; i-- { // with a variable frame rate, the delay may not suffice
		dts[i] = min(dts[i], pts[i], dts[i+1]-1)
	}
	s.DTS = max(dts[0], 0)
	at := s.DTS
	for i, f := range x.frames {
		duration := index.SampleDuration(dts[i+1] - at)
		s.Add(f.data, duration, int(pts[i]-at), f.isKey)
		at += int64(duration)
	}
	return s
}

// audioSamples times the frames by their samples, and fills gaps with silence. A segment ends exactly where the next
// starts: with its first frame, or at its cut if it has none.
func (r *reader) audioSamples(x *frameRun, from time.Duration, isFirst bool) (s index.SampleRun) {
	t := x.track
	s.DTS = t.snap(from + r.shift)
	if len(x.frames) > 0 && (!isFirst || x.frames[0].time < from+index.MaxStartGap) {
		s.DTS = t.snap(x.frames[0].time + r.shift)
	}
	at := s.DTS
	for _, f := range x.frames {
		want := t.snap(f.time + r.shift)
		if !f.isLaced && rtp.Duration(want-at, t.ClockRate).Abs() > maxAudioDrift {
			at += t.Silence.Fill(&s, want-at)
		}
		duration := t.frameTicks(f.data)
		s.Add(f.data, duration, 0, true)
		at += int64(duration)
	}
	if gap := t.snap(x.next+r.shift) - at; gap > 0 || x.hasNext {
		t.Silence.Fill(&s, gap)
	}
	return s
}

// readCues returns the subtitles of a track that overlap a segment. If the track is indexed, it reads only their
// blocks or clusters. Otherwise it finds those that start up to CueLookback earlier.
func (r *reader) readCues(read matroska.ReadFunc, x *matroska.Track, s index.Segment) (all []media.Cue, err error) {
	const maxBlocks, maxClusters, maxCues = 16, 64, 1 << 12
	from, to := s.Begins-r.shift, s.End()-r.shift
	collect := func(offset int64, earliest time.Duration, isPast func(*matroska.Block) bool) error {
		blocks := r.file.NewReader(read, offset, 0)
		for b := range blocks.Blocks(offset + index.MaxSegmentSize) {
			if isPast(&b) || len(all) == maxCues {
				break
			}
			if b.Track == x && b.Time >= earliest {
				all = append(all, subtitle.Overlapping([]media.Cue{b.Subtitle()}, from, to)...)
			}
		}
		return blocks.Err()
	}

	points, isIndexed := r.file.CuesBetween(x, from, to)
	if isIndexed && len(points) <= maxBlocks {
		if cues, ok := r.file.SubtitlesAt(read, points); ok {
			return index.ShiftCues(cues, r.shift), nil
		}
	}
	points = slices.CompactFunc(points, func(a, b matroska.CuePoint) bool { return a.Cluster == b.Cluster })
	for _, p := range points[:min(len(points), maxClusters)] {
		at := p.Cluster
		if err := collect(at, math.MinInt64, func(b *matroska.Block) bool { return b.Cluster != at }); err != nil {
			return nil, err
		}
	}
	if isIndexed {
		return index.ShiftCues(all, r.shift), nil
	}
	at, err := r.seek(read, from-index.CueLookback)
	if err != nil {
		return nil, err
	}
	err = collect(at, from-index.CueLookback, func(b *matroska.Block) bool { return b.Time > to+index.MaxAudioLag })
	return index.ShiftCues(all, r.shift), err
}
