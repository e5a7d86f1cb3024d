package asset

import (
	"context"
	"math"
	"time"

	"weir/splitter/internal/format/bmff"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/rtp"
)

// fragmentReader is the segmentReader of a fragmented MP4, and the demuxer of fragmented MP4 HLS segments.
type fragmentReader struct {
	tracks     []track
	defaults   bmff.TrackDefaults
	points     []keyframeFragment // the start of each segment, and the end of the last
	firstDTS   time.Duration      // the earliest DTS of all tracks
	moovTables []*sampleTable     // samples in the moov box, by track; nil if there are none
}

func newFragmentReader(moov *box.MoovBox, tracks []track) *fragmentReader {
	return &fragmentReader{tracks: tracks, defaults: bmff.ReadTrackDefaults(moov)}
}

// openFragmented indexes a fragmented MP4 and groups its fragments into segments.
func (a *Asset) openFragmented(s *boxScanner, moovBox boxRange, moov *box.MoovBox, selected []selectedTrak) error {
	a.align(selected, make([]int64, len(selected)))
	r := newFragmentReader(moov, a.tracks)
	s.next = moovBox.end()
	points, err := r.accessPoints(s)
	if err != nil {
		return err
	}
	if err := checkOffsets(points, s.size()); err != nil {
		return err
	}
	if selected[0].sampleCount() > 0 {
		if err := r.readMoovTables(selected, s.size()); err != nil {
			return err
		}
		points = append([]keyframeFragment{{0, rtp.Duration(r.moovTables[0].pts(0), a.tracks[0].Rate)}}, points...)
	}
	for i, p := range points {
		if i == 0 || i == len(points)-1 || p.pts-r.points[len(r.points)-1].pts >= minSegmentDuration {
			r.points = append(r.points, p)
		}
	}
	shift := rtp.Duration(a.tracks[0].dtsOffset, a.tracks[0].Rate)
	for i, p := range r.points[1:] {
		from := r.points[i]
		a.Segments = append(a.Segments, Segment{from.pts + shift, p.pts - from.pts, p.offset - from.offset})
	}
	if r.moovTables == nil {
		if r.firstDTS, err = r.readFirstDTS(s); err != nil {
			return err
		}
	}
	if a.tracks[0].Width > 0 {
		if a.Rate, err = r.frameRate(s, points[0].offset); err != nil {
			return err
		}
	}
	a.reader, a.Keyed, a.Weight = r, true, int64(64*len(r.points))
	for _, t := range r.moovTables {
		a.Weight += t.memorySize()
	}
	a.Loop, err = r.loopDuration(s, a.Duration())
	return err
}

// readMoovTables reads the sample tables of a fragmented MP4 whose first samples are described in the moov box.
func (r *fragmentReader) readMoovTables(selected []selectedTrak, size int64) error {
	for i, e := range selected {
		if e.sampleCount() > maxSegmentSamples {
			return malformed("the moov box has %d samples before the first fragment", e.sampleCount())
		}
		t := &sampleTable{}
		if e.sampleCount() > 0 {
			var err error
			if t, err = newSampleTable(e.Mdia.Minf.Stbl, size, r.tracks[i].Rate); err != nil {
				return err
			}
		}
		r.moovTables = append(r.moovTables, t)
	}
	return nil
}

// readFirstDTS returns the earliest DTS in the first fragment.
func (r *fragmentReader) readFirstDTS(s *boxScanner) (first time.Duration, err error) {
	s.next = r.points[0].offset
	p, err := s.find("moof")
	if err != nil {
		return 0, err
	}
	x, err := r.readMoof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, err
	}
	first = math.MaxInt64
	for _, t := range r.tracks {
		if samples, at := x.Samples(t.id); len(samples) > 0 {
			first = min(first, rtp.Duration(at, t.Rate))
		}
	}
	return first, nil
}

// loopDuration computes Asset.Loop, the period at which the asset can repeat, from the fragments of the last segment.
// The argument loop is a lower bound for the result.
func (r *fragmentReader) loopDuration(s *boxScanner, loop time.Duration) (time.Duration, error) {
	end := r.points[len(r.points)-1].offset
	for s.next = r.points[len(r.points)-2].offset; s.next < end; {
		p, err := s.nextBox()
		if err != nil {
			return 0, err
		}
		if p.typ != "moof" {
			continue
		}
		x, err := r.readMoof(s, p, maxSegmentSamples)
		if err != nil {
			return 0, err
		}
		for _, t := range r.tracks {
			samples, at := x.Samples(t.id)
			for _, s := range samples {
				at += int64(s.Dur)
			}
			loop = max(loop, rtp.Duration(at, t.Rate)-r.firstDTS+time.Millisecond) // covers rounding
		}
	}
	return loop, nil
}

// readMoof reads the moof box at p, which may declare up to maxSamples samples.
func (r *fragmentReader) readMoof(s *boxScanner, p boxRange, maxSamples int) (*bmff.Fragment, error) {
	b, err := s.readBox(p, maxIndexSize)
	if err != nil {
		return nil, err
	}
	x, err := bmff.DecodeFragment(b, p.offset, r.defaults, maxSamples)
	if err != nil {
		return nil, malformed("cannot parse the fragment at offset %d: %v", p.offset, err)
	}
	if !x.HasDecodeTimes() {
		return nil, malformed("a fragment has no tfdt box")
	}
	return x, nil
}

// fragmentTimes returns the PTS range of the first track in a fragment, and whether it starts with a keyframe. Both
// times are 0 if the fragment lacks that track.
func (r *fragmentReader) fragmentTimes(s *boxScanner, p boxRange) (from, to time.Duration, key bool, err error) {
	x, err := r.readMoof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, 0, false, err
	}
	t := &r.tracks[0]
	samples, at := x.Samples(t.id)
	if len(samples) == 0 {
		return 0, 0, false, nil
	}
	end := at
	for _, s := range samples {
		end += int64(s.Dur)
	}
	shift := int64(samples[0].CompositionTimeOffset)
	return rtp.Duration(at+shift, t.Rate), rtp.Duration(end+shift, t.Rate), isSyncSample(samples[0].Flags), nil
}

// frameRate returns the video frame rate of the first fragment at or after a file offset.
func (r *fragmentReader) frameRate(s *boxScanner, at int64) (float64, error) {
	s.next = at
	p, err := s.find("moof")
	if err != nil {
		return 0, err
	}
	from, to, _, err := r.fragmentTimes(s, p)
	if err != nil || to == from {
		return 0, err
	}
	x, err := r.readMoof(s, p, maxSegmentSamples)
	if err != nil {
		return 0, err
	}
	samples, _ := x.Samples(r.tracks[0].id)
	return roundFrameRate(float64(len(samples)) / (to - from).Seconds()), nil
}

// readSegment implements segmentReader.
func (r *fragmentReader) readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error {
	p := fileRange{from: r.points[n].offset, to: r.points[n+1].offset}
	if err := p.read(ctx, f); err != nil {
		return err
	}
	runs, err := r.demux(&p, 0)
	if err != nil {
		return err
	}
	for k, i := range tracks {
		runs[i].writeTo(sink, k+1)
	}
	return nil
}

// demux implements demuxer. The range must consist of complete fragments.
func (r *fragmentReader) demux(p *fileRange, _ time.Duration) ([]sampleRun, error) {
	s := &boxScanner{file: p, from: p.from, data: p.data, next: p.from}
	all := make([]sampleRun, len(r.tracks))
	if p.from == 0 {
		for i, t := range r.moovTables {
			var err error
			if all[i], err = t.run(p); err != nil {
				return nil, err
			}
		}
	}
	for left := maxSegmentSamples; s.next < p.to; {
		at, err := s.nextBox()
		if err != nil {
			return nil, err
		}
		if at.typ != "moof" {
			continue
		}
		x, err := r.readMoof(s, at, left)
		if err != nil {
			return nil, err
		}
		left -= x.SampleCount
		for i := range all {
			if err := r.appendSamples(&all[i], p, x, r.tracks[i].id); err != nil {
				return nil, err
			}
		}
	}
	for i := range all {
		all[i].dts += r.tracks[i].dtsOffset
	}
	return all, nil
}

// appendSamples appends one track's samples from fragment x to the sampleRun to.
func (r *fragmentReader) appendSamples(to *sampleRun, p *fileRange, x *bmff.Fragment, track uint32) error {
	samples, at := x.Samples(track)
	if len(to.samples) == 0 {
		to.dts = at
	}
	for _, s := range samples {
		data, err := s.Slice(p.data, p.from)
		if err != nil {
			return malformed("%v", err)
		}
		to.samples = append(to.samples, sample{data, int(s.Dur), int(s.CompositionTimeOffset), isSyncSample(s.Flags)})
	}
	return nil
}

// isSyncSample reports whether sample flags lack the non-sync bit. It ignores the dependency bits, which some muxers do
// not set for audio.
func isSyncSample(flags uint32) bool { return flags&box.NonSyncSampleFlags == 0 }
