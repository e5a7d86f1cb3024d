package mp4file

import (
	"cmp"
	"context"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/subtitle"
	"weir/splitter/internal/vod/asset/index"
)

// An otherTrak is a trak box with supported subtitles, or with supported audio other than the main audio.
type otherTrak struct {
	selectedTrak
	track  *index.Track
	format bmff.TextFormat // empty for audio
}

// addOtherTraks calls add for each track of a movie that is not selected and can become an alternate. The others are
// left out, and so is one for which add fails with a FormatError.
func addOtherTraks(a *index.Builder, m *bmff.Movie, selected []selectedTrak, add func(*otherTrak) error) error {
	if slices.ContainsFunc(m.Texts, func(t *bmff.Trak) bool { return new(t.Labels()).TitleRole() != media.Main }) {
		a.TextRevision = index.TextRevision
	}
	for _, t := range slices.Concat(m.Traks, m.Texts) {
		if slices.ContainsFunc(selected, func(s selectedTrak) bool { return s.Trak == t }) && !isForeign(t) {
			continue
		}
		x, reason := newOtherTrak(a, t)
		if x != nil && a.HasRoomFor(t.Labels(), t.CodecName()) {
			err := add(x)
			damage := index.DamageOf(err)
			if damage == "" && err != nil {
				return err
			}
			reason = cmp.Or(reason, damage)
		}
		if reason != "" {
			a.Tracks[0].Omit(t.Labels(), t.CodecName(), reason)
		}
	}
	return nil
}

// newOtherTrak describes a trak box, or returns why it is left out. It does both for audio that can be converted.
func newOtherTrak(a *index.Builder, t *bmff.Trak) (x *otherTrak, reason string) {
	edits, err := t.Edits()
	x = &otherTrak{selectedTrak: selectedTrak{Trak: t, edits: edits}}
	format := bmff.TextFormat(t.Entries[0].Type())
	switch {
	case err != nil:
	case isForeign(t):
		x.track = index.NewForeignTrack(t.Labels(), t.CodecName(), t.Entries[0].Bytes(), t.Timescale)
		x.track.SourceID, reason = t.ID, index.Unsupported
	case t.Kind != media.Text:
		x.track, err = trakTrack(t)
	case format == "mp4s":
		return nil, index.ImageSubtitles
	case format.NewDecoder() != nil:
		x.track = &index.Track{SourceID: t.ID, Warnings: a.Tracks[0].Warnings}
		x.track.Track, x.format = t.Labels(), format
	}
	switch {
	case err != nil:
		return nil, index.DamageOf(index.FormatError(err.Error()))
	case x.track == nil:
		return nil, index.Unsupported
	case t.Kind == media.Video && a.Head.HasVideo():
		return nil, index.SecondVideo
	case t.Kind == media.Video:
		return nil, index.NoFrames
	}
	x.EditListEntry = edits[0]
	return x, reason
}

func isForeign(t *bmff.Trak) bool {
	name := bmff.EntryName(t.Entries[0].Type())
	return t.Kind == media.Audio && slices.Contains([]string{"DTS", "PCM", "G.711"}, name)
}

// alignWith gives the track the delay that align has given the first track, whose trak box is lead.
func (x *otherTrak) alignWith(first *index.Track, lead selectedTrak) {
	delay := rtp.Duration(first.DTSOffset+lead.MediaTime-lead.Delay, first.ClockRate)
	x.track.DTSOffset = rtp.Ticks(delay, x.track.ClockRate) - x.MediaTime + x.Delay
}

// addProgressive adds an alternate of a progressive MP4 of the given size.
func addProgressive(a *index.Builder, x *otherTrak, lead selectedTrak, plan *segmentPlanner, size int64) error {
	if x.SampleCount() == 0 {
		return index.ErrNoFrames
	}
	of := x.track
	t, err := newSampleTable(x.Trak, of, size)
	if err != nil {
		return err
	}
	t.silence = of.Silence
	if t, _, err = t.applyEdits(&x.selectedTrak); err != nil {
		return err
	}
	x.alignWith(&a.Tracks[0], lead)
	if x.format != "" {
		a.AddText(index.TrackInfo{Track: of.Track, Format: x.CodecName()}, tableCues(a, t, of, x.format))
		a.Weight += t.memorySize()
		return nil
	}
	if start, _ := t.dts(t.from); start < -of.DTSOffset { // its encoder delay exceeds that of the other tracks
		t.from = t.sampleAt(-of.DTSOffset-1) + 1
	}
	end := a.Segments[len(a.Segments)-1].End()
	t.to = min(t.to, t.sampleAt(rtp.Ticks(end, of.ClockRate)-of.DTSOffset)+1)
	if t.from >= t.to {
		return index.ErrNoFrames
	}
	alone := segmentPlanner{tables: []*sampleTable{t}, starts: [][]int{plan.follow(t, of)}}
	packed := t.pack(of, alone.starts[0])
	of.Bitrate = alone.peakBitrate(0, a.Segments)
	a.AddAudio(*of, compactSampleIndex{packed}, 0)
	a.Weight += packed.memorySize()
	return nil
}

// tableCues returns the CueReader for the sample table of a subtitle track.
func tableCues(a *index.Builder, t *sampleTable, of *index.Track, format bmff.TextFormat) index.CueReader {
	sampleAt := func(at time.Duration) int { return t.sampleAt(rtp.Ticks(at, of.ClockRate) - of.DTSOffset) }
	return func(ctx context.Context, f index.File, n int) (_ []media.Cue, err error) {
		from, to := sampleAt(a.Segments[n].Begins), sampleAt(a.Segments[n].End())+1
		if format == bmff.CEA608 {
			from = sampleAt(a.Segments[n].Begins - index.CueLookback)
		}
		if to-from > index.MaxTextSamples {
			return nil, index.Malformed("a segment has %d samples", to-from)
		}
		sink := newCueSink(format, of.ClockRate)
		dts, _ := t.dts(min(from, t.to-1))
		sink.StartTrack(1, dts+of.DTSOffset)
		t.each(from, to, func(offset, size int64, timing sampleTiming) {
			p := index.FileRange{From: offset, To: offset + min(size, 4*subtitle.MaxCueSize)}
			if size > 2 && err == nil { // otherwise it is a gap
				err = p.Read(ctx, f)
			}
			sink.Add(p.Data, int(timing.duration), 0, true)
		})
		return sink.cuesOf(a.Segments[n]), err
	}
}

// SampleCues returns the CueReader for the subtitle track that r reads under an index.
func SampleCues(a *index.Builder, r index.SegmentReader, track, rate int, format bmff.TextFormat) index.CueReader {
	return func(ctx context.Context, f index.File, n int) ([]media.Cue, error) {
		sink := newCueSink(format, rate)
		_, err := a.WithEarlierCues(func(ctx context.Context, f index.File, n int) ([]media.Cue, error) {
			return nil, r.ReadSegment(ctx, f, n, []int{track}, sink)
		})(ctx, f, n)
		return sink.cuesOf(a.Segments[n]), err
	}
}

// A cueSink is a SampleSink that decodes the samples of a subtitle track.
type cueSink struct {
	format bmff.TextFormat
	decode func(sample []byte) []media.Cue
	rate   int
	at     int64
	cues   []media.Cue
}

func newCueSink(format bmff.TextFormat, rate int) *cueSink {
	return &cueSink{format: format, decode: format.NewDecoder(), rate: rate}
}

func (s *cueSink) StartTrack(_ int, at int64) { s.at = at }

func (s *cueSink) Add(data []byte, ticks, _ int, _ bool) {
	for _, c := range s.decode(data) {
		c.Start, c.End = rtp.Duration(s.at, s.rate), rtp.Duration(s.at+int64(ticks), s.rate)
		if len(s.cues) < index.MaxTextSamples {
			s.cues = append(s.cues, c)
		}
	}
	s.at += int64(ticks)
}

// cuesOf returns the cues for a segment. A caption lasts until the screen changes, and so is cut to the segment.
func (s *cueSink) cuesOf(segment index.Segment) []media.Cue {
	if s.format != bmff.CEA608 {
		return s.cues
	}
	return index.UntilNext(s.cues, segment)
}

// addFragmented adds an alternate of a fragmented MP4. main reads the asset's own tracks.
func addFragmented(
	a *index.Builder, x *otherTrak, main *FragmentReader, m *bmff.Movie, s *boxScanner, offset int64,
) error {
	r, first, last := newFragmentReader(m, []index.Track{*x.track}), fragmentPosition{offset: offset}, len(a.Tracks)-1
	if err := r.readMoovTables([]selectedTrak{x.selectedTrak}, s.Size(), &first); err != nil {
		return err
	}
	r.points = slices.Clone(main.points)
	if r.moovTables != nil {
		r.points[0].offset = 0
	}
	for i, p := range r.points { // an estimate, for fragments without a tfdt box
		r.points[i].dts[0] = rtp.Ticks(rtp.Duration(p.dts[last], a.Tracks[last].ClockRate), x.track.ClockRate)
	}
	a.Weight += int64(64 * len(r.points))
	if x.format != "" {
		info := index.TrackInfo{Track: x.track.Track, Format: x.CodecName()}
		a.AddText(info, SampleCues(a, r, 0, x.track.ClockRate, x.format))
		return nil
	}
	head, err := r.readHead(s, first)
	if err != nil {
		return err
	}
	if head.isWholeFile && head.firstPTS[0] == noSamples {
		return index.ErrNoFrames
	}
	sum := head.tracks[0]
	x.track.Bitrate = index.MuxedBitrate(sum.bytes, sum.samples, rtp.Duration(sum.ticks, x.track.ClockRate))
	a.AddAudio(*x.track, r, 0)
	return nil
}

// AddSegmentTracks calls add for each track other than main in the HLS segment p, which ParseInitSegment has accepted.
// The demuxer yields the first track and that one. isInit reports whether p is a separate init segment.
func AddSegmentTracks(
	a *index.Builder, p *index.FileRange, main []index.Track, isInit bool,
	add func(d index.Demuxer, t index.Track, format string, text bmff.TextFormat),
) {
	movie, _, _ := newBoxScanner(p).readMovie()
	var selected []selectedTrak
	for _, t := range movie.Traks {
		if slices.ContainsFunc(main, func(s index.Track) bool { return s.SourceID == t.ID }) {
			selected = append(selected, selectedTrak{Trak: t})
		}
	}
	_ = addOtherTraks(a, movie, selected, func(x *otherTrak) error { // fails only with a FormatError
		if !isInit {
			return index.Malformed("each segment has its own moov box")
		}
		x.track.DTSOffset = x.Delay - x.MediaTime
		add(newFragmentReader(movie, []index.Track{main[0], *x.track}), *x.track, x.CodecName(), x.format)
		return nil
	})
}
