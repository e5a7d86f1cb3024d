package asset

import (
	"context"
	"slices"
	"sort"

	"weir/proxy/rtp"

	box "github.com/Eyevinn/mp4ff/mp4"
)

// A table says where the samples of a track are, which are counted from 0. It has what the file's tables have, in a form
// in which any sample is found at once.
type sampleTable struct {
	from, to int // the samples that are played

	sizes        []uint32 // empty: all have the same
	uniformSize  int64
	stts         []sttsRun // how long samples last
	ctts         []cttsRun // how much later than decoded they are shown; empty: not at all
	keyframes    []uint32  // key frames; nil: all samples are
	chunkStarts  []uint32  // the first sample of each chunk
	chunkOffsets []int64   // of the chunks in the file
	silence      silence   // has the numbers behind the last sample
}

// steps are samples that last for the same time.
type sttsRun struct {
	first    uint32
	duration uint32
	dts      int64 // when the first one is decoded
}

type cttsRun struct {
	first     uint32
	ptsOffset int32
}

// weight is in bytes of memory.
func (t *sampleTable) memorySize() int64 {
	return int64(4*len(t.sizes) + 16*len(t.stts) + 8*len(t.ctts) + 4*len(t.keyframes) + 12*len(t.chunkStarts))
}

// maxSamples is more than two days of sound have.
const maxSamples = 10e6

// newTable reads the tables of a track. They must agree with each other, and with the size of the file.
func newSampleTable(b *box.StblBox, size int64, timescale int) (*sampleTable, error) {
	if b.Stsz == nil || b.Stts == nil || b.Stsc == nil || b.Stco == nil && b.Co64 == nil {
		return nil, malformed("the header lacks a table of samples")
	}
	t := &sampleTable{to: int(b.Stsz.SampleNumber), sizes: b.Stsz.SampleSize, uniformSize: int64(b.Stsz.SampleUniformSize)}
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
		return nil, malformed("the header does not say when all samples are shown")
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
		return malformed("the header does not say where all samples are")
	}
	t.chunkOffsets = t.chunkOffsets[:len(t.chunkStarts)]
	var end int64
	for i, first := range t.chunkStarts { // the last one need not be the last in the file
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

// size is that of a sample in bytes.
func (t *sampleTable) sampleSize(n int) int64 {
	if len(t.sizes) == 0 {
		return t.uniformSize
	}
	return int64(t.sizes[n])
}

// bytes are those of some samples together, without silence.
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

// decoded is when a sample is, and for how long it lasts.
func (t *sampleTable) dts(n int) (at int64, ticks int) {
	if n >= t.to && t.silence.frames > 0 {
		return t.endDTS() + int64(n-t.to)*t.silence.duration, int(t.silence.duration)
	}
	i := sort.Search(len(t.stts), func(i int) bool { return int(t.stts[i].first) > n }) - 1
	s := t.stts[i]
	return s.dts + int64(n-int(s.first))*int64(s.duration), int(s.duration)
}

// later is how much later than decoded a sample is shown.
func (t *sampleTable) ptsOffset(n int) int {
	if len(t.ctts) == 0 {
		return 0
	}
	i := sort.Search(len(t.ctts), func(i int) bool { return int(t.ctts[i].first) > n }) - 1
	return int(t.ctts[max(i, 0)].ptsOffset)
}

// shown is when a sample is.
func (t *sampleTable) pts(n int) int64 {
	at, _ := t.dts(n)
	return at + int64(t.ptsOffset(n))
}

// key reports whether a player can begin with a sample.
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

// run returns all samples. p must start at the beginning of the file, and contain them.
func (t *sampleTable) run(p *fileRange) (s sampleRun, err error) {
	t.each(0, t.to, func(offset, size int64, timing sampleTiming) {
		if offset+size > int64(len(p.data)) {
			err = malformed("the moov box has samples that lie after the first fragment")
			return
		}
		s.samples = append(s.samples, sample{p.data[offset:][:size], int(timing.duration), int(timing.ptsOffset), timing.isKey})
	})
	return s, err
}

// tables are the media of a progressive file.
type segmentPlan struct {
	tracks     []*sampleTable
	dtsOffsets []int64
	starts     [][]int // of each track, the first sample of each segment, and the end of the last one
}

// maxPiece bounds what is read for one segment, in bytes.
const maxSegmentSize = 256 << 20

// A piece is some of a file.
type fileRange struct {
	from, to int64
	data     []byte
}

// Size implements File: nothing is behind the piece.
func (p *fileRange) Size() int64 { return p.to }

// Range implements File.
func (p *fileRange) Range(_ context.Context, from, to int64) ([]byte, error) {
	return p.data[min(from, p.to)-p.from : min(to, p.to)-p.from], nil
}

// read has the data come, if it is not there.
func (p *fileRange) read(ctx context.Context, f File) (err error) {
	if p.data != nil || p.to <= p.from {
		return nil
	}
	if p.to-p.from > maxSegmentSize {
		return malformed("the samples of a segment are %d bytes apart: the file has to be interleaved", p.to-p.from)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return err
	}
	if int64(len(p.data)) != p.to-p.from {
		return truncated(p.to, p.from+int64(len(p.data)))
	}
	return nil
}
