package mp4file

import (
	"slices"
	"sort"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/vod/asset/index"
)

// A sampleTable holds the stbl box of a track in a form that finds any sample by binary search. Samples are numbered
// from 0.
type sampleTable struct {
	from, to int // the samples that remain after the edit list

	sizes       []uint32 // empty if all samples have uniformSize
	uniformSize int64
	stts        []sttsRun
	ctts        []cttsRun // empty if PTS equals DTS
	keyframes   []uint32  // nil if every sample is a keyframe
	chunks      []mp4Chunk
	silence     index.Silence // its frames are numbered before the first sample, and after the last
}

// An mp4Chunk is a sequence of samples that are adjacent in the file.
type mp4Chunk struct {
	offset int64
	first  uint32
	entry  uint8 // index of their sample entry
}

// An sttsRun is a sequence of samples with the same duration.
type sttsRun struct {
	first    uint32
	duration uint32
	dts      int64 // of the first sample
}

// cttsRun is a sequence of samples with the same offset from DTS to PTS.
type cttsRun struct {
	first     uint32
	ptsOffset int32
}

// memorySize returns the memory used, in bytes.
func (t *sampleTable) memorySize() int64 {
	return int64(4*len(t.sizes) + 16*len(t.stts) + 8*len(t.ctts) + 4*len(t.keyframes) + 16*len(t.chunks))
}

// maxSamples bounds the number of samples in a track. It allows more than two days of AAC.
const maxSamples = 10e6

// newSampleTable reads the sample tables of a track, and checks them against the file's size. Where they disagree on
// the number of samples, it does what ffmpeg does.
func newSampleTable(trak *bmff.Trak, of *index.Track, size int64) (*sampleTable, error) {
	uniformSize, sizes, hasSizes := trak.SampleSizes()
	stts, stsc, offsets := trak.Table("stts", 2), trak.Table("stsc", 3), chunkOffsets(trak)
	if !hasSizes || stts == nil || stsc == nil || offsets == nil {
		return nil, index.Malformed("the moov box lacks a sample table")
	}
	t := &sampleTable{to: len(sizes), sizes: sizes, uniformSize: int64(uniformSize)}
	if uniformSize > 0 {
		t.to = trak.SampleCount()
	}
	t.readChunks(stsc, offsets)
	hasPCMSamples := of.ForeignFormat != "" && uniformSize > 0 && len(stts) == 2 && stts[1] == 1
	if hasPCMSamples {
		stts = t.groupPCM(trak.Entries[0])
	}
	if t.to == 0 || t.to > maxSamples || len(stts) == 0 {
		return nil, index.Malformed("a track has %d samples", min(t.to, maxSamples*len(stts)))
	}
	if t.readDurations(stts); t.endDTS() > rtp.Ticks(index.MaxDuration, trak.Timescale) {
		return nil, index.ErrTooLong
	}
	ctts, n := trak.Table("ctts", 2), int64(0)
	t.ctts = make([]cttsRun, 0, len(ctts)/2)
	for i := 0; i < len(ctts) && n < int64(t.to); i += 2 {
		t.ctts, n = append(t.ctts, cttsRun{uint32(n), int32(ctts[i+1])}), n+int64(ctts[i])
	}
	if err := t.limitTo(size, of); err != nil {
		return nil, err
	}
	t.readKeyframes(trak)
	return t, nil
}

// groupPCM makes longer samples of PCM, whose tables count single ticks. It returns the new stts entries.
func (t *sampleTable) groupPCM(e bmff.SampleEntry) (stts []uint32) {
	const maxTicks = 4096 // a chunk may be longer than a segment
	size := uint32(t.uniformSize)
	if size == 1 { // in QuickTime, whatever the real size is
		size = e.PCMFrameSize()
	}
	t.sizes = nil
	for i, c := range t.chunks {
		end := t.to
		if i+1 < len(t.chunks) {
			end = int(t.chunks[i+1].first)
		}
		t.chunks[i].first = uint32(len(t.sizes))
		for left := end - int(c.first); left > 0; left -= maxTicks {
			ticks := uint32(min(left, maxTicks))
			t.sizes, stts = append(t.sizes, ticks*size), append(stts, 1, ticks)
		}
	}
	t.to, t.uniformSize = len(t.sizes), 0
	return stts
}

// readDurations reads the entries of a stts box. The last one also applies to any samples that they do not cover.
func (t *sampleTable) readDurations(stts []uint32) {
	at, n := int64(0), 0
	for i := 0; i < len(stts) && n < t.to; i += 2 {
		count, duration := int(min(stts[i], uint32(t.to-n))), stts[i+1]
		if i+2 == len(stts) {
			count = t.to - n
		}
		if int32(duration) < 0 { // some muxers write the difference when a DTS goes backward
			duration = 1
		}
		if count > 0 {
			t.stts = append(t.stts, sttsRun{uint32(n), duration, at})
		}
		n, at = n+count, at+int64(count)*int64(duration)
	}
}

// readKeyframes reads the stss box. If that lists no sample, video is assumed to start with a keyframe.
func (t *sampleTable) readKeyframes(trak *bmff.Trak) {
	stss := trak.Table("stss", 1)
	for _, number := range stss {
		if number > 0 && int64(number) <= int64(t.to) {
			t.keyframes = append(t.keyframes, number-1)
		}
	}
	if slices.Sort(t.keyframes); stss != nil && t.keyframes == nil && trak.Kind == media.Video {
		t.keyframes = []uint32{0}
	}
}

// chunkOffsets returns the entries of the co64 or stco box, or nil if there is neither.
func chunkOffsets(trak *bmff.Trak) []int64 {
	fields, table := 2, trak.Table("co64", 2)
	if table == nil {
		if fields, table = 1, trak.Table("stco", 1); table == nil {
			return nil
		}
	}
	all := make([]int64, len(table)/fields)
	for i, x := range table {
		all[i/fields] = all[i/fields]<<32 | int64(x)
	}
	return all
}

// readChunks reads the entries of a stsc box. It drops the samples that no chunk contains.
func (t *sampleTable) readChunks(stsc []uint32, offsets []int64) {
	t.chunks = make([]mp4Chunk, 0, len(offsets))
	n := 0
	for i := 0; i < len(stsc); i += 3 {
		last := int64(len(offsets))
		if i+3 < len(stsc) {
			last = min(last, int64(stsc[i+3])-1)
		}
		for k := len(t.chunks); int64(k) < last && n < t.to; k++ {
			t.chunks = append(t.chunks, mp4Chunk{offsets[k], uint32(n), uint8(max(stsc[i+2], 1) - 1)})
			n += int(min(stsc[i+1], maxSamples))
		}
	}
	t.to = min(t.to, n)
}

// limitTo ends the track at the first sample that a file of the given size does not contain. With start codes, the part
// of that sample that is there can still be decoded.
func (t *sampleTable) limitTo(size int64, of *index.Track) error {
	for i, c := range t.chunks { // they need not be in file order
		n, next := int(c.first), t.to
		if i+1 < len(t.chunks) {
			next = int(t.chunks[i+1].first)
		}
		if c.offset < 0 {
			return index.Malformed("the index is corrupt: it has a chunk at offset %d", c.offset)
		}
		room, need := size-c.offset, t.totalSize(n, next)
		if need <= room {
			continue
		}
		for ; n < next && t.sampleSize(n) <= room; n++ {
			room -= t.sampleSize(n)
		}
		if of.Framing == bmff.AnnexB && room > 0 && len(t.sizes) > 0 {
			t.sizes[n], n = uint32(room), n+1
		}
		if t.to = n; n == 0 {
			return index.Truncated(c.offset+need, size)
		}
		of.Warnings.Add(index.TruncationWarning)
		break
	}
	return nil
}

// sampleSize returns the size of sample n in bytes.
func (t *sampleTable) sampleSize(n int) int64 {
	if len(t.sizes) == 0 {
		return t.uniformSize
	}
	return int64(t.sizes[n])
}

// totalSize returns the size of the samples in [from, to), without inserted silence.
func (t *sampleTable) totalSize(from, to int) (size int64) {
	from, to = min(max(from, 0), t.to), min(max(to, 0), t.to)
	if len(t.sizes) == 0 {
		return int64(to-from) * t.uniformSize
	}
	for _, s := range t.sizes[from:to] {
		size += int64(s)
	}
	return size
}

// dts returns the DTS and the duration of sample n.
func (t *sampleTable) dts(n int) (at int64, ticks int) {
	if n >= t.to && t.silence.Frames > 0 {
		return t.endDTS() + int64(n-t.to)*t.silence.Duration, int(t.silence.Duration)
	}
	if n < t.from && t.silence.Leading > 0 {
		start, _ := t.dts(t.from)
		return start - int64(t.from-n)*t.silence.Duration, int(t.silence.Duration)
	}
	i := sort.Search(len(t.stts), func(i int) bool { return int(t.stts[i].first) > n }) - 1
	s := t.stts[i]
	return s.dts + int64(n-int(s.first))*int64(s.duration), int(s.duration)
}

// ptsOffset returns the PTS minus the DTS of sample n.
func (t *sampleTable) ptsOffset(n int) int {
	if len(t.ctts) == 0 {
		return 0
	}
	i := sort.Search(len(t.ctts), func(i int) bool { return int(t.ctts[i].first) > n }) - 1
	return int(t.ctts[max(i, 0)].ptsOffset)
}

// pts returns the PTS of sample n.
func (t *sampleTable) pts(n int) int64 {
	at, _ := t.dts(n)
	return at + int64(t.ptsOffset(n))
}

// isKeyframe reports whether sample n is a sync sample.
func (t *sampleTable) isKeyframe(n int) bool {
	if t.keyframes == nil {
		return true
	}
	_, ok := slices.BinarySearch(t.keyframes, uint32(n))
	return ok
}

// sampleTiming is the part of a sample's description that tends to repeat.
type sampleTiming struct {
	duration  uint32
	ptsOffset int32
	isKey     bool
	entry     uint8 // index of the sample entry
}

// each visits the samples in [from, to) with their file offsets. It skips inserted silence.
func (t *sampleTable) each(from, to int, visit func(offset, size int64, timing sampleTiming)) {
	from, to = max(from, t.from), min(to, t.to)
	if from >= to {
		return
	}
	chunk := sort.Search(len(t.chunks), func(i int) bool { return int(t.chunks[i].first) > from }) - 1
	stts := sort.Search(len(t.stts), func(i int) bool { return int(t.stts[i].first) > from }) - 1
	ctts := sort.Search(len(t.ctts), func(i int) bool { return int(t.ctts[i].first) > from }) - 1
	offset := t.chunks[chunk].offset + t.totalSize(int(t.chunks[chunk].first), from)
	for n := from; n < to; n++ {
		for chunk+1 < len(t.chunks) && int(t.chunks[chunk+1].first) <= n {
			chunk++
			offset = t.chunks[chunk].offset
		}
		for stts+1 < len(t.stts) && int(t.stts[stts+1].first) <= n {
			stts++
		}
		for ctts+1 < len(t.ctts) && int(t.ctts[ctts+1].first) <= n {
			ctts++
		}
		timing := sampleTiming{duration: t.stts[stts].duration, isKey: t.isKeyframe(n), entry: t.chunks[chunk].entry}
		if ctts >= 0 {
			timing.ptsOffset = t.ctts[ctts].ptsOffset
		}
		visit(offset, t.sampleSize(n), timing)
		offset += t.sampleSize(n)
	}
}

// run returns all samples in the table of a track, with their data. p must start at the beginning of the file, and
// contain that data.
func (t *sampleTable) run(p *index.FileRange, of *index.Track, room *index.ByteBudget) (s index.SampleRun, err error) {
	var all []bmff.FragmentSample
	t.each(0, t.to, func(offset, size int64, x sampleTiming) {
		all = append(all, bmff.FragmentSample{
			Offset: offset, Size: uint32(size), Duration: x.duration, PTSOffset: x.ptsOffset, Entry: x.entry,
			IsSync: x.isKey,
		})
	})
	err = appendSamples(of, &s, p, all, room)
	return s, err
}

// endDTS returns the DTS at which the last real sample ends.
func (t *sampleTable) endDTS() int64 {
	at, ticks := t.dts(t.to - 1)
	return at + int64(ticks)
}

// maxSilentFrames is about six hours of silence. A corrupt file may declare that its last frame lasts for days.
const maxSilentFrames = 1_000_000

// extendWithSilence pads the track with silent frames up to a DTS.
func (t *sampleTable) extendWithSilence(until int64) {
	if t.silence.Duration > 0 {
		t.silence.Frames = int(min(max(0, until-t.endDTS())/t.silence.Duration, maxSilentFrames))
	}
}

// prependSilence pads the track with silent frames back to a DTS, unless it starts at most minGap later.
func (t *sampleTable) prependSilence(from, minGap int64) {
	if start, _ := t.dts(t.from); t.silence.Duration > 0 && start-from > minGap {
		t.silence.Leading = int(min((start-from)/t.silence.Duration, maxSilentFrames))
	}
}
