package asset

import (
	"context"
	"slices"
	"sort"

	"weir/proxy/rtp"

	box "github.com/Eyevinn/mp4ff/mp4"
)

// A sampleTable holds the stbl box of a track in a form that finds any sample by binary search. Samples are numbered
// from 0.
type sampleTable struct {
	from, to int // the samples that remain after the edit list

	sizes        []uint32 // empty if all samples have uniformSize
	uniformSize  int64
	stts         []sttsRun
	ctts         []cttsRun // empty if PTS equals DTS
	keyframes    []uint32  // nil if every sample is a keyframe
	chunkStarts  []uint32  // the first sample of each chunk
	chunkOffsets []int64
	silence      silencePadding // its frames are numbered after the last sample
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
	return int64(4*len(t.sizes) + 16*len(t.stts) + 8*len(t.ctts) + 4*len(t.keyframes) + 12*len(t.chunkStarts))
}

// maxSamples bounds the number of samples in a track. It allows more than two days of AAC.
const maxSamples = 10e6

// newSampleTable reads an stbl box, and checks its tables against each other and against the file's size.
func newSampleTable(b *box.StblBox, size int64, timescale int) (*sampleTable, error) {
	if b.Stsz == nil || b.Stts == nil || b.Stsc == nil || b.Stco == nil && b.Co64 == nil {
		return nil, malformed("the moov box lacks a sample table")
	}
	t := &sampleTable{
		to: int(b.Stsz.SampleNumber), sizes: b.Stsz.SampleSize, uniformSize: int64(b.Stsz.SampleUniformSize),
	}
	if t.to == 0 || t.to > maxSamples {
		return nil, malformed("a track has %d samples", t.to)
	}
	at, n := int64(0), 0
	for i, count := range b.Stts.SampleCount {
		count := int(min(count, uint32(t.to-n)))
		if count > 0 {
			t.stts = append(t.stts, sttsRun{uint32(n), b.Stts.SampleTimeDelta[i], at})
		}
		n, at = n+count, at+int64(count)*int64(b.Stts.SampleTimeDelta[i])
	}
	if at > rtp.Ticks(maxDuration, timescale) {
		return nil, errTooLong
	}
	if n < t.to {
		return nil, malformed("the stts box does not cover all samples")
	}
	if b.Ctts != nil {
		t.ctts = make([]cttsRun, len(b.Ctts.SampleOffset))
		for i, ticks := range b.Ctts.SampleOffset {
			t.ctts[i] = cttsRun{b.Ctts.EndSampleNr[i], ticks}
		}
	}
	if b.Stss != nil {
		t.keyframes = make([]uint32, 0, len(b.Stss.SampleNumber))
		for _, number := range b.Stss.SampleNumber {
			if number > 0 && int(number) <= t.to {
				t.keyframes = append(t.keyframes, number-1)
			}
		}
	}
	return t, t.readChunks(b, size)
}

func (t *sampleTable) readChunks(b *box.StblBox, size int64) error {
	if b.Co64 != nil {
		t.chunkOffsets = toOffsets(b.Co64.ChunkOffset)
	} else {
		t.chunkOffsets = toOffsets(b.Stco.ChunkOffset)
	}
	t.chunkStarts = make([]uint32, 0, len(t.chunkOffsets))
	n := 0
	for i, e := range b.Stsc.Entries {
		last := len(t.chunkOffsets)
		if i+1 < len(b.Stsc.Entries) {
			last = min(last, int(b.Stsc.Entries[i+1].FirstChunk)-1)
		}
		for k := len(t.chunkStarts); k < last && n < t.to; k++ {
			t.chunkStarts = append(t.chunkStarts, uint32(n))
			n += int(min(e.SamplesPerChunk, maxSamples))
		}
	}
	if n < t.to {
		return malformed("the stsc and stco boxes do not cover all samples")
	}
	t.chunkOffsets = t.chunkOffsets[:len(t.chunkStarts)]
	var end int64
	for i, first := range t.chunkStarts { // chunks need not be in file order
		next := t.to
		if i+1 < len(t.chunkStarts) {
			next = int(t.chunkStarts[i+1])
		}
		end = max(end, t.chunkOffsets[i]+t.totalSize(int(first), next))
	}
	if end = max(end, slices.Max(t.chunkOffsets)); end > size || slices.Min(t.chunkOffsets) < 0 {
		return truncated(end, size)
	}
	return nil
}

func toOffsets[T uint32 | uint64](offsets []T) []int64 {
	all := make([]int64, len(offsets))
	for i, at := range offsets {
		all[i] = int64(at)
	}
	return all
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
	from, to = min(from, t.to), min(to, t.to)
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
	if n >= t.to && t.silence.frames > 0 {
		return t.endDTS() + int64(n-t.to)*t.silence.duration, int(t.silence.duration)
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
}

// each visits the samples in [from, to) with their file offsets. It skips inserted silence.
func (t *sampleTable) each(from, to int, visit func(offset, size int64, timing sampleTiming)) {
	to = min(to, t.to)
	if from >= to {
		return
	}
	chunk := sort.Search(len(t.chunkStarts), func(i int) bool { return int(t.chunkStarts[i]) > from }) - 1
	stts := sort.Search(len(t.stts), func(i int) bool { return int(t.stts[i].first) > from }) - 1
	ctts := sort.Search(len(t.ctts), func(i int) bool { return int(t.ctts[i].first) > from }) - 1
	offset := t.chunkOffsets[chunk] + t.totalSize(int(t.chunkStarts[chunk]), from)
	for n := from; n < to; n++ {
		for chunk+1 < len(t.chunkStarts) && int(t.chunkStarts[chunk+1]) <= n {
			chunk++
			offset = t.chunkOffsets[chunk]
		}
		for stts+1 < len(t.stts) && int(t.stts[stts+1].first) <= n {
			stts++
		}
		for ctts+1 < len(t.ctts) && int(t.ctts[ctts+1].first) <= n {
			ctts++
		}
		timing := sampleTiming{duration: t.stts[stts].duration, isKey: t.isKeyframe(n)}
		if ctts >= 0 {
			timing.ptsOffset = t.ctts[ctts].ptsOffset
		}
		visit(offset, t.sampleSize(n), timing)
		offset += t.sampleSize(n)
	}
}

// run returns all samples in the table, with their data. p must start at the beginning of the file, and contain that
// data.
func (t *sampleTable) run(p *fileRange) (s sampleRun, err error) {
	t.each(0, t.to, func(offset, size int64, timing sampleTiming) {
		if offset+size > int64(len(p.data)) {
			err = malformed("the moov box has samples that lie after the first fragment")
			return
		}
		s.samples = append(s.samples, sample{
			p.data[offset:][:size], int(timing.duration), int(timing.ptsOffset), timing.isKey,
		})
	})
	return s, err
}

// A segmentPlanner divides the sample tables of a progressive MP4 into segments. It is used only while the asset is
// being opened.
type segmentPlanner struct {
	tracks     []*sampleTable
	dtsOffsets []int64
	starts     [][]int // by track: the first sample of each segment, then the end
}

// maxSegmentSize bounds the bytes that are read for one segment, and the size of its samples.
const maxSegmentSize = 256 << 20

// A fileRange is a byte range of a file, with its data once it has been read.
type fileRange struct {
	from, to int64
	data     []byte
}

// Size implements File, for a file that ends with the range.
func (p *fileRange) Size() int64 { return p.to }

// Range implements File.
func (p *fileRange) Range(_ context.Context, from, to int64) ([]byte, error) {
	return p.data[min(from, p.to)-p.from : min(to, p.to)-p.from], nil
}

// read fetches the range's data, unless it is already present.
func (p *fileRange) read(ctx context.Context, f File) (err error) {
	if p.data != nil || p.to <= p.from {
		return nil
	}
	if p.to-p.from > maxSegmentSize {
		return malformed("the samples of a segment span %d bytes; remux the file to interleave its tracks", p.to-p.from)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return err
	}
	if int64(len(p.data)) != p.to-p.from {
		return truncated(p.to, p.from+int64(len(p.data)))
	}
	return nil
}
