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
type table struct {
	from, to int // the samples that are played

	sizes   []uint32 // empty: all have the same
	uniform int64
	times   []steps  // how long samples last
	shifts  []shift  // how much later than decoded they are shown; empty: not at all
	keys    []uint32 // key frames; nil: all samples are
	chunks  []uint32 // the first sample of each chunk
	places  []int64  // of the chunks in the file
	quiet   quiet    // has the numbers behind the last sample
}

// steps are samples that last for the same time.
type steps struct {
	first uint32
	ticks uint32
	at    int64 // when the first one is decoded
}

type shift struct {
	first uint32
	ticks int32
}

// weight is in bytes of memory.
func (t *table) weight() int64 {
	return int64(4*len(t.sizes) + 16*len(t.times) + 8*len(t.shifts) + 4*len(t.keys) + 12*len(t.chunks))
}

// maxSamples is more than two days of sound have.
const maxSamples = 10e6

// newTable reads the tables of a track. They must agree with each other, and with the size of the file.
func newTable(b *box.StblBox, size int64, timescale int) (*table, error) {
	if b.Stsz == nil || b.Stts == nil || b.Stsc == nil || b.Stco == nil && b.Co64 == nil {
		return nil, broken("the header lacks a table of samples")
	}
	t := &table{to: int(b.Stsz.SampleNumber), sizes: b.Stsz.SampleSize, uniform: int64(b.Stsz.SampleUniformSize)}
	if t.to == 0 || t.to > maxSamples {
		return nil, broken("a track has %d samples", t.to)
	}
	at, n := int64(0), 0
	for i, count := range b.Stts.SampleCount {
		count := int(min(count, uint32(t.to-n)))
		if count > 0 {
			t.times = append(t.times, steps{uint32(n), b.Stts.SampleTimeDelta[i], at})
		}
		n, at = n+count, at+int64(count)*int64(b.Stts.SampleTimeDelta[i])
	}
	if at > rtp.Ticks(maxDuration, timescale) {
		return nil, errTooLong
	}
	if n < t.to {
		return nil, broken("the header does not say when all samples are shown")
	}
	if b.Ctts != nil {
		t.shifts = make([]shift, len(b.Ctts.SampleOffset))
		for i, ticks := range b.Ctts.SampleOffset {
			t.shifts[i] = shift{b.Ctts.EndSampleNr[i], ticks}
		}
	}
	if b.Stss != nil {
		t.keys = make([]uint32, 0, len(b.Stss.SampleNumber))
		for _, number := range b.Stss.SampleNumber {
			if number > 0 && int(number) <= t.to {
				t.keys = append(t.keys, number-1)
			}
		}
	}
	return t, t.readChunks(b, size)
}

func (t *table) readChunks(b *box.StblBox, size int64) error {
	if b.Co64 != nil {
		t.places = places(b.Co64.ChunkOffset)
	} else {
		t.places = places(b.Stco.ChunkOffset)
	}
	t.chunks = make([]uint32, 0, len(t.places))
	n := 0
	for i, e := range b.Stsc.Entries {
		last := len(t.places)
		if i+1 < len(b.Stsc.Entries) {
			last = min(last, int(b.Stsc.Entries[i+1].FirstChunk)-1)
		}
		for k := len(t.chunks); k < last && n < t.to; k++ {
			t.chunks = append(t.chunks, uint32(n))
			n += int(min(e.SamplesPerChunk, maxSamples))
		}
	}
	if n < t.to {
		return broken("the header does not say where all samples are")
	}
	t.places = t.places[:len(t.chunks)]
	var end int64
	for i, first := range t.chunks { // the last one need not be the last in the file
		next := t.to
		if i+1 < len(t.chunks) {
			next = int(t.chunks[i+1])
		}
		end = max(end, t.places[i]+t.bytes(int(first), next))
	}
	if end = max(end, slices.Max(t.places)); end > size || slices.Min(t.places) < 0 {
		return truncated(end, size)
	}
	return nil
}

func places[T uint32 | uint64](offsets []T) []int64 {
	all := make([]int64, len(offsets))
	for i, at := range offsets {
		all[i] = int64(at)
	}
	return all
}

// size is that of a sample in bytes.
func (t *table) size(n int) int64 {
	if len(t.sizes) == 0 {
		return t.uniform
	}
	return int64(t.sizes[n])
}

// bytes are those of some samples together, without silence.
func (t *table) bytes(from, to int) (size int64) {
	from, to = min(from, t.to), min(to, t.to)
	if len(t.sizes) == 0 {
		return int64(to-from) * t.uniform
	}
	for _, s := range t.sizes[from:to] {
		size += int64(s)
	}
	return size
}

// decoded is when a sample is, and for how long it lasts.
func (t *table) decoded(n int) (at int64, ticks int) {
	if n >= t.to && t.quiet.frames > 0 {
		return t.last() + int64(n-t.to)*t.quiet.ticks, int(t.quiet.ticks)
	}
	i := sort.Search(len(t.times), func(i int) bool { return int(t.times[i].first) > n }) - 1
	s := t.times[i]
	return s.at + int64(n-int(s.first))*int64(s.ticks), int(s.ticks)
}

// later is how much later than decoded a sample is shown.
func (t *table) later(n int) int {
	if len(t.shifts) == 0 {
		return 0
	}
	i := sort.Search(len(t.shifts), func(i int) bool { return int(t.shifts[i].first) > n }) - 1
	return int(t.shifts[max(i, 0)].ticks)
}

// shown is when a sample is.
func (t *table) shown(n int) int64 {
	at, _ := t.decoded(n)
	return at + int64(t.later(n))
}

// key reports whether a player can begin with a sample.
func (t *table) key(n int) bool {
	if t.keys == nil {
		return true
	}
	_, ok := slices.BinarySearch(t.keys, uint32(n))
	return ok
}

// sampleTiming is the part of a sample's description that tends to repeat.
type sampleTiming struct {
	duration  uint32
	ptsOffset int32
	isKey     bool
}

// each visits the samples in [from, to) with their file offsets. It skips inserted silence.
func (t *table) each(from, to int, visit func(offset, size int64, timing sampleTiming)) {
	to = min(to, t.to)
	if from >= to {
		return
	}
	chunk := sort.Search(len(t.chunks), func(i int) bool { return int(t.chunks[i]) > from }) - 1
	stts := sort.Search(len(t.times), func(i int) bool { return int(t.times[i].first) > from }) - 1
	ctts := sort.Search(len(t.shifts), func(i int) bool { return int(t.shifts[i].first) > from }) - 1
	offset := t.places[chunk] + t.bytes(int(t.chunks[chunk]), from)
	for n := from; n < to; n++ {
		for chunk+1 < len(t.chunks) && int(t.chunks[chunk+1]) <= n {
			chunk++
			offset = t.places[chunk]
		}
		for stts+1 < len(t.times) && int(t.times[stts+1].first) <= n {
			stts++
		}
		for ctts+1 < len(t.shifts) && int(t.shifts[ctts+1].first) <= n {
			ctts++
		}
		timing := sampleTiming{duration: t.times[stts].ticks, isKey: t.key(n)}
		if ctts >= 0 {
			timing.ptsOffset = t.shifts[ctts].ticks
		}
		visit(offset, t.size(n), timing)
		offset += t.size(n)
	}
}

// run returns all samples. p must start at the beginning of the file, and contain them.
func (t *table) strand(p *piece) (s strand, err error) {
	t.each(0, t.to, func(offset, size int64, timing sampleTiming) {
		if offset+size > int64(len(p.data)) {
			err = broken("the moov box has samples that lie after the first fragment")
			return
		}
		s.samples = append(s.samples, sample{p.data[offset:][:size], int(timing.duration), int(timing.ptsOffset), timing.isKey})
	})
	return s, err
}

// tables are the media of a progressive file.
type tables struct {
	tracks []*table
	later  []int64
	starts [][]int // of each track, the first sample of each segment, and the end of the last one
}

// maxPiece bounds what is read for one segment, in bytes.
const maxPiece = 256 << 20

// A piece is some of a file.
type piece struct {
	from, to int64
	data     []byte
}

// Size implements File: nothing is behind the piece.
func (p *piece) Size() int64 { return p.to }

// Range implements File.
func (p *piece) Range(_ context.Context, from, to int64) ([]byte, error) {
	return p.data[min(from, p.to)-p.from : min(to, p.to)-p.from], nil
}

// read has the data come, if it is not there.
func (p *piece) read(ctx context.Context, f File) (err error) {
	if p.data != nil || p.to <= p.from {
		return nil
	}
	if p.to-p.from > maxPiece {
		return broken("the samples of a segment are %d bytes apart: the file has to be interleaved", p.to-p.from)
	}
	if p.data, err = f.Range(ctx, p.from, p.to); err != nil {
		return err
	}
	if int64(len(p.data)) != p.to-p.from {
		return truncated(p.to, p.from+int64(len(p.data)))
	}
	return nil
}
