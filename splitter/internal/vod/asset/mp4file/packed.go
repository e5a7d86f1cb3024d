package mp4file

import (
	"context"
	"encoding/binary"
	"slices"

	"weir/splitter/internal/vod/asset/index"
)

// compactSampleIndex is the SegmentReader of a progressive MP4, with one element per track. It replaces the file's
// sample tables once the segment boundaries are chosen, and takes about a quarter of their memory.
type compactSampleIndex []compactTrackIndex

// A compactTrackIndex stores the samples of a track as varints, which can be decoded from the start of any segment.
// Each sample is
//
//	size<<2 | newTiming<<1 | hasGap
//	index into timings          if newTiming; else as for the previous sample
//	signed gap in bytes         if hasGap; else the data follows that of the previous sample
type compactTrackIndex struct {
	data    []byte
	timings []sampleTiming     // the distinct values, of which most files have few
	runs    []compactSampleRun // by segment
	silence index.Silence
	track   *index.Track
}

// A compactSampleRun locates the samples that a track has in one segment.
type compactSampleRun struct {
	dts              int64  // of the first sample
	from, to         int64  // the range of the file that contains the samples
	end              uint32 // offset in compactTrackIndex.data, where the next run starts
	leading, silence uint16 // silent frames before and after the samples
}

// pack encodes the sample table as a compactTrackIndex. starts holds the index of each segment's first sample, followed
// by the end index of the last segment.
func (t *sampleTable) pack(of *index.Track, starts []int) compactTrackIndex {
	p := compactTrackIndex{silence: t.silence, track: of, runs: make([]compactSampleRun, 0, len(starts)-1)}
	indexes := map[sampleTiming]uint64{}
	for n, to := range starts[1:] {
		from := starts[n]
		leading := min(max(0, min(to, t.from)-from), index.MaxSegmentSilence)
		dts, _ := t.dts(max(from, min(to, t.from)-leading))
		run := compactSampleRun{dts: dts + of.DTSOffset, from: 1 << 62, leading: uint16(leading)}
		var previous sampleTiming
		next, isFirst := int64(0), true
		t.each(from, to, func(offset, size int64, timing sampleTiming) {
			run.from, run.to = min(run.from, offset), max(run.to, offset+size)
			newTiming, hasGap := isFirst || timing != previous, offset != next
			p.data = binary.AppendUvarint(p.data, uint64(size)<<2|bit(newTiming)<<1|bit(hasGap))
			if newTiming {
				i, ok := indexes[timing]
				if !ok {
					i = uint64(len(p.timings))
					indexes[timing], p.timings = i, append(p.timings, timing)
				}
				p.data = binary.AppendUvarint(p.data, i)
			}
			if hasGap {
				p.data = binary.AppendVarint(p.data, offset-next)
			}
			previous, next, isFirst = timing, offset+size, false
		})
		run.end = uint32(len(p.data))
		run.silence = uint16(min(max(0, to-max(from, t.to)), index.MaxSegmentSilence))
		p.runs = append(p.runs, run)
	}
	p.data, p.timings = slices.Clone(p.data), slices.Clone(p.timings) // drops the spare capacity
	return p
}

func bit(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

func (p *compactTrackIndex) memorySize() int64 {
	return int64(cap(p.data) + 12*cap(p.timings) + 32*cap(p.runs))
}

// unpack passes the track's samples in segment n to sink, under the given track number. part must hold the range of the
// file that contains those samples.
func (p *compactTrackIndex) unpack(n int, part *index.FileRange, track int, sink index.SampleSink) error {
	run := &p.runs[n]
	b := p.data[:run.end]
	if n > 0 {
		b = b[p.runs[n-1].end:]
	}
	if len(b) == 0 && run.leading == 0 && run.silence == 0 {
		return nil
	}
	sink.StartTrack(track, run.dts)
	p.addSilence(run.leading, sink)
	room := index.ByteBudget(index.MaxSegmentSize)
	var timing sampleTiming
	for offset := int64(0); len(b) > 0; {
		head, k := binary.Uvarint(b)
		b = b[k:]
		if head&2 != 0 {
			i, k := binary.Uvarint(b)
			timing, b = p.timings[i], b[k:]
		}
		if head&1 != 0 {
			gap, k := binary.Varint(b)
			offset, b = offset+gap, b[k:]
		}
		size := int64(head >> 2)
		data := p.track.Normalize(part.Data[offset-part.From:][:size], timing.entry, timing.isKey)
		if !room.Take(max(len(data), int(size))) {
			return index.ErrSegmentTooLarge
		}
		sink.Add(data, int(timing.duration), int(timing.ptsOffset), timing.isKey)
		offset += size
	}
	p.addSilence(run.silence, sink)
	return nil
}

func (p *compactTrackIndex) addSilence(frames uint16, sink index.SampleSink) {
	for range frames {
		sink.Add(p.silence.Frame, int(p.silence.Duration), 0, true)
	}
}

// ReadSegment implements SegmentReader. It reads one range if the tracks are interleaved, or else one per track.
func (x compactSampleIndex) ReadSegment(
	ctx context.Context, f index.File, n int, tracks []int, sink index.SampleSink,
) error {
	ranges := make([]index.FileRange, len(tracks))
	union, wanted := index.FileRange{From: 1 << 62}, int64(0)
	for k, i := range tracks {
		run := &x[i].runs[n]
		ranges[k] = index.FileRange{From: run.from, To: run.to}
		union.From, union.To = min(union.From, run.from), max(union.To, run.to)
		wanted += max(0, run.to-run.from)
	}
	for k, i := range tracks {
		part := &ranges[k]
		if union.To-union.From <= 2*wanted {
			part = &union
		}
		if err := part.Read(ctx, f); err != nil {
			return err
		}
		if err := x[i].unpack(n, part, k+1, sink); err != nil {
			return err
		}
	}
	return nil
}
