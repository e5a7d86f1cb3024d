package asset

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/bmff"
)

// fragmentReader is the segmentReader of a fragmented MP4, and the demuxer of fragmented MP4 HLS segments.
type fragmentReader struct {
	tracks     []track
	parser     bmff.FragmentParser
	points     []fragmentPosition // of each segment, and the end of the last
	moovTables []*sampleTable     // samples in the moov box, by track; nil if there are none
}

func newFragmentReader(m *bmff.Movie, tracks []track) *fragmentReader {
	var ids []uint32
	for _, t := range tracks {
		ids = append(ids, t.id)
	}
	return &fragmentReader{tracks: tracks, parser: m.FragmentParser(ids)}
}

// A fragmentPosition is a position in a fragmented MP4.
type fragmentPosition struct {
	offset int64
	pts    time.Duration // in the first track
	dts    [2]int64      // by track; used only for fragments without a tfdt box
	isKey  bool          // the first track continues with a keyframe
}

// A fragment is a parsed moof box.
type fragment struct {
	start  fragmentPosition     // pts and isKey are zero if the first track has no samples here
	tracks []bmff.TrackFragment // all with a DTS
}

// openFragmented indexes a fragmented MP4 whose moov box ends at the given offset, and groups its fragments into
// segments.
func (a *Asset) openFragmented(s *boxScanner, moovEnd int64, m *bmff.Movie, selected []selectedTrak) error {
	a.align(selected, make([]int64, len(selected)))
	r, first := newFragmentReader(m, a.tracks), fragmentPosition{offset: moovEnd}
	if err := r.readMoovTables(selected, s.size(), &first); err != nil {
		return err
	}
	head, err := r.readHead(s, first)
	if err != nil {
		return err
	}
	if head.isWholeFile && slices.Min(head.firstPTS) == noSamples {
		return errNoMedia
	}
	if i := slices.Index(head.firstPTS, noSamples); i >= 0 && head.isWholeFile && len(selected) > 1 {
		a.tracks = slices.Delete(a.tracks, i, i+1) // players would wait for it
		a.setInitSegment()
		a.reviseVersion()
		return a.openFragmented(s, moovEnd, m, slices.Delete(selected, i, i+1))
	}
	points, isFiltered, err := r.accessPoints(s, moovEnd, head)
	if err != nil {
		return err
	}
	r.groupFragments(points)
	shift := rtp.Duration(a.tracks[0].dtsOffset, a.tracks[0].ClockRate)
	for i, p := range r.points[1:] {
		from := r.points[i]
		a.Segments = append(a.Segments, Segment{from.pts + shift, p.pts - from.pts, p.offset - from.offset})
		a.Dependent = a.Dependent || !from.isKey
	}
	if isFiltered || a.Dependent {
		a.reviseVersion()
	}
	a.setStart(selected, head.firstPTS)
	if lead := &head.tracks[0]; !a.tracks[0].isAudio() && lead.ticks > 0 {
		a.Rate = roundFrameRate(float64(lead.samples) / rtp.Duration(lead.ticks, a.tracks[0].ClockRate).Seconds())
	}
	a.reader, a.Weight = r, int64(64*len(r.points))
	for _, t := range r.moovTables {
		a.Weight += t.memorySize()
	}
	if err := r.readTail(s, a, head); err != nil {
		return err
	}
	return a.addOtherTraks(m, selected, func(x *otherTrak) error {
		x.alignWith(&a.tracks[0], selected[0])
		return a.addFragmented(x, r, m, s, moovEnd)
	})
}

// groupFragments chooses the points at which segments start.
func (r *fragmentReader) groupFragments(points []fragmentPosition) {
	if t := r.moovTables; t != nil && t[0].to > 0 {
		r.points = []fragmentPosition{{pts: rtp.Duration(t[0].pts(0), r.tracks[0].ClockRate), isKey: true}}
	} else {
		r.points, points = []fragmentPosition{points[0]}, points[1:]
		if t != nil {
			r.points[0].offset = 0
		}
	}
	for i, p := range points {
		since := p.pts - r.points[len(r.points)-1].pts
		if i == len(points)-1 || p.isKey && since >= minSegmentDuration || since >= maxKeyframeWait {
			r.points = append(r.points, p)
		}
	}
}

// readMoovTables reads the samples that the moov box describes, if any. It sets the DTS at which the fragments start.
func (r *fragmentReader) readMoovTables(selected []selectedTrak, size int64, first *fragmentPosition) (err error) {
	if !hasMoovSamples(selected) {
		return nil
	}
	for i, e := range selected {
		t := &sampleTable{}
		if n := e.SampleCount(); n > maxSegmentSamples {
			return malformed("the moov box has %d samples before the first fragment", n)
		} else if n > 0 {
			if t, err = newSampleTable(e.Trak, &r.tracks[i], size); err != nil {
				return err
			}
			first.dts[i] = t.endDTS()
		}
		r.moovTables = append(r.moovTables, t)
	}
	return nil
}

func hasMoovSamples(selected []selectedTrak) bool {
	return slices.ContainsFunc(selected, func(t selectedTrak) bool { return t.SampleCount() > 0 })
}

// A fragmentStats sums up some fragments.
type fragmentStats struct {
	tracks      [2]struct{ samples, ticks, bytes int64 }
	isDependent bool // a fragment needs an earlier one, as in an open GOP
}

func (x *fragmentStats) add(f *fragment) {
	for i, t := range f.tracks {
		sum := &x.tracks[i]
		for _, s := range t.Samples {
			sum.samples, sum.ticks, sum.bytes = sum.samples+1, sum.ticks+int64(s.Duration), sum.bytes+int64(s.Size)
		}
	}
	s := f.tracks[0].Samples
	isOpenGOP := f.start.isKey && len(s) > 1 && int64(s[0].Duration)+int64(s[1].PTSOffset) < int64(s[0].PTSOffset)
	x.isDependent = x.isDependent || isOpenGOP
}

// A leadingFragmentsSummary describes the first fragments of a file.
type leadingFragmentsSummary struct {
	fragmentStats
	first       fragmentPosition // its PTS is not set
	firstPTS    []int64          // by track, or noSamples
	firstDTS    time.Duration    // the earliest of all tracks
	leadOffset  int64            // of the first fragment that has the first track
	lacksTfdt   bool
	isWholeFile bool // there are no more fragments
}

// noSamples is the first PTS of a track that has had no samples.
const noSamples = math.MaxInt64

// readHead reads the first fragments, until it has seen a second of the first track and the start of the other.
func (r *fragmentReader) readHead(s *boxScanner, first fragmentPosition) (*leadingFragmentsSummary, error) {
	h, lastRead := &leadingFragmentsSummary{first: first, firstDTS: math.MaxInt64}, s.reads+2
	h.firstPTS, h.isWholeFile = slices.Repeat([]int64{noSamples}, len(r.tracks)), true
	isFirst := true
	err := r.walk(s, first, s.size(), maxSamples, func(f *fragment) bool {
		if isFirst {
			h.first.offset, isFirst = f.start.offset, false
		}
		if h.tracks[0].samples == 0 {
			h.leadOffset = f.start.offset
		}
		for i, t := range f.tracks {
			if len(t.Samples) > 0 && h.tracks[i].samples == 0 {
				h.firstPTS[i], h.lacksTfdt = t.DTS+int64(t.Samples[0].PTSOffset), h.lacksTfdt || !t.HasDTS
				h.firstDTS = min(h.firstDTS, rtp.Duration(t.DTS, r.tracks[i].ClockRate))
			}
		}
		h.add(f)
		hasAll := h.tracks[0].ticks >= int64(r.tracks[0].ClockRate) && h.tracks[len(r.tracks)-1].samples > 0
		h.isWholeFile = !hasAll && s.reads < lastRead
		return h.isWholeFile
	})
	for i, t := range r.moovTables {
		if t.to > 0 {
			h.firstPTS[i], h.firstDTS = t.pts(0), 0
		}
	}
	return h, err
}

// readTail reads the fragments of the last segment. It completes Loop, Dependent, Keyed and the audio bitrate.
func (r *fragmentReader) readTail(s *boxScanner, a *Asset, head *leadingFragmentsSummary) error {
	a.Loop = a.Duration()
	last, stats := len(r.points)-1, head.fragmentStats
	err := r.walk(s, r.points[last-1], r.points[last].offset, maxSegmentSamples, func(f *fragment) bool {
		for i, t := range f.tracks {
			end := rtp.Duration(t.EndDTS(), r.tracks[i].ClockRate)
			a.Loop = max(a.Loop, end-head.firstDTS+time.Millisecond) // covers rounding
		}
		stats.add(f)
		return true
	})
	a.Dependent = a.Dependent || stats.isDependent
	a.Keyed = !a.Dependent
	if audio := stats.tracks[1]; audio.ticks > 0 {
		a.tracks[1].bitrate = muxedBitrate(audio.bytes, audio.samples, rtp.Duration(audio.ticks, a.tracks[1].ClockRate))
	}
	return err
}

// walk visits the fragments between a position and an offset, until visit returns false. They may have up to budget
// samples. Like ffmpeg, walk ignores whatever follows the last fragment, such as padding or an unfinished box.
func (r *fragmentReader) walk(
	s *boxScanner, at fragmentPosition, end int64, budget int, visit func(*fragment) bool,
) error {
	hasFragment := false
	for s.next = at.offset; s.next < end; {
		p, err := s.nextBox()
		if hasFragment && s.isDamaged {
			break
		} else if err != nil {
			return err
		} else if p.typ != "moof" {
			continue
		}
		b, err := s.readBox(p, maxIndexSize)
		if err != nil {
			return err
		}
		f := fragment{start: fragmentPosition{offset: p.offset, dts: at.dts}}
		if f.tracks, err = r.parser.Parse(b, p.offset, min(budget, maxSegmentSamples)); err != nil {
			return malformed("%v", err)
		}
		for i := range f.tracks {
			t := &f.tracks[i]
			if !t.HasDTS {
				t.DTS = at.dts[i]
			}
			at.dts[i], budget = t.EndDTS(), budget-len(t.Samples)
		}
		if lead := &f.tracks[0]; len(lead.Samples) > 0 {
			f.start.pts = rtp.Duration(lead.DTS+int64(lead.Samples[0].PTSOffset), r.tracks[0].ClockRate)
			f.start.isKey = r.tracks[0].isKeyframe(&lead.Samples[0])
		}
		if hasFragment = true; !visit(&f) {
			break
		}
	}
	return nil
}

// isKeyframe reports whether decoding can start at a sample. Muxers often flag audio wrongly, and only xHE-AAC has
// frames that depend on others.
func (t *track) isKeyframe(s *bmff.FragmentSample) bool {
	return s.IsSync || t.isAudio() && t.CodecString != "mp4a.40.42"
}

// readSegment implements segmentReader.
func (r *fragmentReader) readSegment(ctx context.Context, f File, n int, tracks []int, sink SampleSink) error {
	p := fileRange{from: r.points[n].offset, to: r.points[n+1].offset}
	if err := p.read(ctx, f); err != nil {
		return err
	}
	runs, err := r.readRuns(&p, r.points[n])
	if err != nil {
		return err
	}
	for k, i := range tracks {
		runs[i].writeTo(sink, k+1)
	}
	return nil
}

// demux implements demuxer. A segment without tfdt boxes is presented at near, unless that is 0.
func (r *fragmentReader) demux(p *fileRange, near time.Duration) ([]sampleRun, error) {
	all, err := r.readRuns(p, fragmentPosition{offset: p.from})
	if err == nil && near != 0 && bmff.Find(p.data, "moof", "traf", "tfdt") == nil {
		presentAt(r.tracks, all, near)
	}
	return all, err
}

// readRuns returns the samples of each track in a range of complete fragments.
func (r *fragmentReader) readRuns(p *fileRange, start fragmentPosition) (all []sampleRun, err error) {
	all = make([]sampleRun, len(r.tracks))
	room := segmentByteBudget(maxSegmentSize)
	for i, t := range r.moovTables {
		if p.from > 0 {
			break
		}
		if all[i], err = t.run(p, &r.tracks[i], &room); err != nil {
			return nil, err
		}
		start.dts[i] = all[i].endDTS()
	}
	s, ends := &boxScanner{file: p, from: p.from, data: p.data}, start.dts
	walkErr := r.walk(s, start, p.to, maxSegmentSamples, func(f *fragment) bool {
		for i := 0; i < len(all) && err == nil; i++ {
			if x := &f.tracks[i]; len(x.Samples) > 0 {
				all[i].continueAt(x.DTS, x.DTS-ends[i], r.tracks[i].ClockRate)
				ends[i], err = x.EndDTS(), r.tracks[i].appendSamples(&all[i], p, x.Samples, &room)
			}
		}
		return err == nil
	})
	for i := range all {
		all[i].dts += r.tracks[i].dtsOffset
	}
	return all, cmp.Or(err, walkErr)
}

// continueAt prepares a run for samples that start at dts, gap ticks after its end. The last sample absorbs a gap or an
// overlap, such as recorders leave that write a fragment before they know the duration of its last frame.
func (s *sampleRun) continueAt(dts, gap int64, rate int) {
	if len(s.samples) == 0 {
		s.dts = dts
	} else if d := rtp.Duration(gap, rate).Abs(); d > time.Millisecond && d < maxGapSeconds*time.Second {
		last := &s.samples[len(s.samples)-1]
		last.duration = max(1, last.duration+int(gap))
	}
}

// appendSamples appends samples of the track, whose data is in p, to a run.
func (t *track) appendSamples(
	to *sampleRun, p *fileRange, samples []bmff.FragmentSample, room *segmentByteBudget,
) error {
	for _, s := range samples {
		data, err := s.Slice(p.data, p.from)
		if err != nil {
			return malformed("%v", err)
		}
		isKey := t.isKeyframe(&s)
		if data = t.normalize(data, s.Entry, isKey); !room.take(max(len(data), int(s.Size))) {
			return errSegmentTooLarge
		}
		to.samples = append(to.samples, sample{data, int(s.Duration), int(s.PTSOffset), isKey})
	}
	return nil
}
