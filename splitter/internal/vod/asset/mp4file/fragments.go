package mp4file

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
)

// FragmentReader is the SegmentReader of a fragmented MP4, and the demuxer of fragmented MP4 HLS segments.
type FragmentReader struct {
	tracks     []index.Track
	parser     bmff.FragmentParser
	points     []fragmentPosition // of each segment, and the end of the last
	moovTables []*sampleTable     // samples in the moov box, by track; nil if there are none
}

func newFragmentReader(m *bmff.Movie, tracks []index.Track) *FragmentReader {
	var ids []uint32
	for _, t := range tracks {
		ids = append(ids, t.SourceID)
	}
	return &FragmentReader{tracks: tracks, parser: m.FragmentParser(ids)}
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
func openFragmented(a *index.Builder, s *boxScanner, moovEnd int64, m *bmff.Movie, selected []selectedTrak) error {
	align(a, selected, make([]int64, len(selected)))
	r, first := newFragmentReader(m, a.Tracks), fragmentPosition{offset: moovEnd}
	if err := r.readMoovTables(selected, s.Size(), &first); err != nil {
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
		a.Tracks = slices.Delete(a.Tracks, i, i+1) // players would wait for it
		a.SetInitSegment()
		a.ReviseVersion()
		return openFragmented(a, s, moovEnd, m, slices.Delete(selected, i, i+1))
	}
	points, isFiltered, err := r.accessPoints(s, moovEnd, head)
	if err != nil {
		return err
	}
	r.groupFragments(points)
	shift := rtp.Duration(a.Tracks[0].DTSOffset, a.Tracks[0].ClockRate)
	for i, p := range r.points[1:] {
		from := r.points[i]
		a.Segments = append(a.Segments,
			index.Segment{Begins: from.pts + shift, Lasts: p.pts - from.pts, Size: p.offset - from.offset})
		a.Dependent = a.Dependent || !from.isKey
	}
	if isFiltered || a.Dependent {
		a.ReviseVersion()
	}
	setStart(a, selected, head.firstPTS)
	if lead := &head.tracks[0]; !a.Tracks[0].IsAudio() && lead.ticks > 0 {
		a.Rate = codec.RoundFrameRate(float64(lead.samples) / rtp.Duration(lead.ticks, a.Tracks[0].ClockRate).Seconds())
	}
	a.Reader, a.Weight = r, int64(64*len(r.points))
	for _, t := range r.moovTables {
		a.Weight += t.memorySize()
	}
	if err := r.readTail(s, a, head); err != nil {
		return err
	}
	return addOtherTraks(a, m, selected, func(x *otherTrak) error {
		x.alignWith(&a.Tracks[0], selected[0])
		return addFragmented(a, x, r, m, s, moovEnd)
	})
}

// groupFragments chooses the points at which segments start.
func (r *FragmentReader) groupFragments(points []fragmentPosition) {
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
		if i == len(points)-1 || p.isKey && since >= index.MinSegmentDuration || since >= index.MaxKeyframeWait {
			r.points = append(r.points, p)
		}
	}
}

// readMoovTables reads the samples that the moov box describes, if any. It sets the DTS at which the fragments start.
func (r *FragmentReader) readMoovTables(selected []selectedTrak, size int64, first *fragmentPosition) (err error) {
	if !hasMoovSamples(selected) {
		return nil
	}
	for i, e := range selected {
		t := &sampleTable{}
		if n := e.SampleCount(); n > index.MaxSegmentSamples {
			return index.Malformed("the moov box has %d samples before the first fragment", n)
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
func (r *FragmentReader) readHead(s *boxScanner, first fragmentPosition) (*leadingFragmentsSummary, error) {
	h, lastRead := &leadingFragmentsSummary{first: first, firstDTS: math.MaxInt64}, s.Reads+2
	h.firstPTS, h.isWholeFile = slices.Repeat([]int64{noSamples}, len(r.tracks)), true
	isFirst := true
	err := r.walk(s, first, s.Size(), maxSamples, func(f *fragment) bool {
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
		h.isWholeFile = !hasAll && s.Reads < lastRead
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
func (r *FragmentReader) readTail(s *boxScanner, a *index.Builder, head *leadingFragmentsSummary) error {
	a.Loop = a.Duration()
	last, stats := len(r.points)-1, head.fragmentStats
	err := r.walk(s, r.points[last-1], r.points[last].offset, index.MaxSegmentSamples, func(f *fragment) bool {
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
		t := &a.Tracks[1]
		t.Bitrate = index.MuxedBitrate(audio.bytes, audio.samples, rtp.Duration(audio.ticks, t.ClockRate))
	}
	return err
}

// walk visits the fragments between a position and an offset, until visit returns false. They may have up to budget
// samples. Like ffmpeg, walk ignores whatever follows the last fragment, such as padding or an unfinished box.
func (r *FragmentReader) walk(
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
		b, err := s.readBox(p, index.MaxIndexSize)
		if err != nil {
			return err
		}
		f := fragment{start: fragmentPosition{offset: p.offset, dts: at.dts}}
		if f.tracks, err = r.parser.Parse(b, p.offset, min(budget, index.MaxSegmentSamples)); err != nil {
			return index.Malformed("%v", err)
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
			f.start.isKey = isKeyframe(&r.tracks[0], &lead.Samples[0])
		}
		if hasFragment = true; !visit(&f) {
			break
		}
	}
	return nil
}

// isKeyframe reports whether decoding can start at a sample. Muxers often flag audio wrongly, and only xHE-AAC has
// frames that depend on others.
func isKeyframe(t *index.Track, s *bmff.FragmentSample) bool {
	return s.IsSync || t.IsAudio() && t.CodecString != "mp4a.40.42"
}

// ReadSegment implements index.SegmentReader.
func (r *FragmentReader) ReadSegment(
	ctx context.Context, f index.File, n int, tracks []int, sink index.SampleSink,
) error {
	p := index.FileRange{From: r.points[n].offset, To: r.points[n+1].offset}
	if err := p.Read(ctx, f); err != nil {
		return err
	}
	runs, err := r.readRuns(&p, r.points[n])
	if err != nil {
		return err
	}
	for k, i := range tracks {
		runs[i].Emit(sink, k+1)
	}
	return nil
}

// Demux implements index.Demuxer. A segment without tfdt boxes is presented at near, unless that is 0.
func (r *FragmentReader) Demux(p *index.FileRange, near time.Duration) ([]index.SampleRun, error) {
	all, err := r.readRuns(p, fragmentPosition{offset: p.From})
	if err == nil && near != 0 && bmff.Find(p.Data, "moof", "traf", "tfdt") == nil {
		index.PresentAt(r.tracks, all, near)
	}
	return all, err
}

// readRuns returns the samples of each track in a range of complete fragments.
func (r *FragmentReader) readRuns(p *index.FileRange, start fragmentPosition) (all []index.SampleRun, err error) {
	all = make([]index.SampleRun, len(r.tracks))
	room := index.ByteBudget(index.MaxSegmentSize)
	for i, t := range r.moovTables {
		if p.From > 0 {
			break
		}
		if all[i], err = t.run(p, &r.tracks[i], &room); err != nil {
			return nil, err
		}
		start.dts[i] = all[i].EndDTS()
	}
	s, ends := newBoxScanner(p), start.dts
	walkErr := r.walk(s, start, p.To, index.MaxSegmentSamples, func(f *fragment) bool {
		for i := 0; i < len(all) && err == nil; i++ {
			if x := &f.tracks[i]; len(x.Samples) > 0 {
				continueAt(&all[i], x.DTS, x.DTS-ends[i], r.tracks[i].ClockRate)
				ends[i], err = x.EndDTS(), appendSamples(&r.tracks[i], &all[i], p, x.Samples, &room)
			}
		}
		return err == nil
	})
	for i := range all {
		all[i].DTS += r.tracks[i].DTSOffset
	}
	return all, cmp.Or(err, walkErr)
}

// continueAt prepares a run for samples that start at dts, gap ticks after its end. The last sample absorbs a gap or an
// overlap, such as recorders leave that write a fragment before they know the duration of its last frame.
func continueAt(s *index.SampleRun, dts, gap int64, rate int) {
	if len(s.Samples) == 0 {
		s.DTS = dts
	} else if d := rtp.Duration(gap, rate).Abs(); d > time.Millisecond && d < index.MaxGapSeconds*time.Second {
		last := &s.Samples[len(s.Samples)-1]
		last.Duration = max(1, last.Duration+int(gap))
	}
}

// appendSamples appends samples of the track, whose data is in p, to a run.
func appendSamples(
	t *index.Track, to *index.SampleRun, p *index.FileRange, samples []bmff.FragmentSample, room *index.ByteBudget,
) error {
	for _, s := range samples {
		data, err := s.Slice(p.Data, p.From)
		if err != nil {
			return index.Malformed("%v", err)
		}
		isKey := isKeyframe(t, &s)
		if data = t.Normalize(data, s.Entry, isKey); !room.Take(max(len(data), int(s.Size))) {
			return index.ErrSegmentTooLarge
		}
		to.Add(data, int(s.Duration), int(s.PTSOffset), isKey)
	}
	return nil
}
