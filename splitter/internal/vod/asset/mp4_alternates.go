package asset

import (
	"context"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/format/subtitle"
)

// An otherTrak is a trak box with supported subtitles, or with supported audio other than the main audio.
type otherTrak struct {
	selectedTrak
	track  *track
	format bmff.TextFormat // empty for audio
}

// addOtherTraks calls add for each track of a movie that is not selected and can become an alternate. The others are
// left out, and so is one for which add fails with a FormatError.
func (a *Asset) addOtherTraks(m *bmff.Movie, selected []selectedTrak, add func(*otherTrak) error) error {
	for _, t := range slices.Concat(m.Traks, m.Texts) {
		if slices.ContainsFunc(selected, func(s selectedTrak) bool { return s.Trak == t }) {
			continue
		}
		x, reason := a.newOtherTrak(t)
		if x != nil && a.hasRoomFor(t.Labels(), t.CodecName()) {
			err := add(x)
			if reason = damageOf(err); reason == "" && err != nil {
				return err
			}
		}
		if reason != "" {
			a.tracks[0].omit(t.Labels(), t.CodecName(), reason)
		}
	}
	return nil
}

// newOtherTrak describes a trak box, or returns why it is left out.
func (a *Asset) newOtherTrak(t *bmff.Trak) (x *otherTrak, reason string) {
	edits, err := t.Edits()
	x = &otherTrak{selectedTrak: selectedTrak{Trak: t, edits: edits}}
	format := bmff.TextFormat(t.Entries[0].Type())
	switch {
	case err != nil:
	case t.Kind != media.Text:
		x.track, err = trakTrack(t)
	case format == "mp4s":
		return nil, imageSubtitles
	case format.NewDecoder() != nil:
		x.track = &track{id: t.ID, warnings: a.tracks[0].warnings}
		x.track.Track, x.format = t.Labels(), format
	}
	switch {
	case err != nil:
		return nil, damageOf(FormatError(err.Error()))
	case x.track == nil:
		return nil, unsupported
	case t.Kind == media.Video && a.Head.HasVideo():
		return nil, secondVideo
	case t.Kind == media.Video:
		return nil, noFrames
	}
	x.EditListEntry = edits[0]
	return x, ""
}

// alignWith gives the track the delay that Asset.align has given the first track, whose trak box is lead.
func (x *otherTrak) alignWith(first *track, lead selectedTrak) {
	delay := rtp.Duration(first.dtsOffset+lead.MediaTime-lead.Delay, first.ClockRate)
	x.track.dtsOffset = rtp.Ticks(delay, x.track.ClockRate) - x.MediaTime + x.Delay
}

// addProgressive adds an alternate of a progressive MP4 of the given size.
func (a *Asset) addProgressive(x *otherTrak, lead selectedTrak, plan *segmentPlanner, size int64) error {
	if x.SampleCount() == 0 {
		return errNoFrames
	}
	of := x.track
	t, err := newSampleTable(x.Trak, of, size)
	if err != nil {
		return err
	}
	t.silence = of.silence
	if t, _, err = t.applyEdits(&x.selectedTrak); err != nil {
		return err
	}
	x.alignWith(&a.tracks[0], lead)
	if x.format != "" {
		a.addText(of.Track, x.CodecName(), a.tableCues(t, of, x.format))
		a.Weight += t.memorySize()
		return nil
	}
	if start, _ := t.dts(t.from); start < -of.dtsOffset { // its encoder delay exceeds that of the other tracks
		t.from = t.sampleAt(-of.dtsOffset-1) + 1
	}
	end := a.Segments[len(a.Segments)-1].End()
	t.to = min(t.to, t.sampleAt(rtp.Ticks(end, of.ClockRate)-of.dtsOffset)+1)
	if t.from >= t.to {
		return errNoFrames
	}
	alone := segmentPlanner{tables: []*sampleTable{t}, starts: [][]int{plan.follow(t, of)}}
	index := t.pack(of, alone.starts[0])
	of.bitrate = alone.peakBitrate(0, a.Segments)
	a.addAudio(*of, compactSampleIndex{index}, 0)
	a.Weight += index.memorySize()
	return nil
}

// maxTextSamples bounds the samples of a subtitle track in one segment, each of which may take a request.
const maxTextSamples = 2048

// tableCues returns the cueReader for the sample table of a subtitle track.
func (a *Asset) tableCues(t *sampleTable, of *track, format bmff.TextFormat) cueReader {
	sampleAt := func(at time.Duration) int { return t.sampleAt(rtp.Ticks(at, of.ClockRate) - of.dtsOffset) }
	return func(ctx context.Context, f File, n int) (_ []media.Cue, err error) {
		from, to := sampleAt(a.Segments[n].Begins), sampleAt(a.Segments[n].End())+1
		if format == bmff.CEA608 {
			from = sampleAt(a.Segments[n].Begins - cueLookback)
		}
		if to-from > maxTextSamples {
			return nil, malformed("a segment has %d samples", to-from)
		}
		sink := newCueSink(format, of.ClockRate)
		dts, _ := t.dts(min(from, t.to-1))
		sink.Track(1, dts+of.dtsOffset)
		t.each(from, to, func(offset, size int64, timing sampleTiming) {
			p := fileRange{from: offset, to: offset + min(size, 4*subtitle.MaxCueSize)}
			if size > 2 && err == nil { // otherwise it is a gap
				err = p.read(ctx, f)
			}
			sink.Add(p.data, int(timing.duration), 0, true)
		})
		return sink.cuesOf(a.Segments[n]), err
	}
}

// sampleCues returns the cueReader for the subtitle track that r reads under an index.
func (a *Asset) sampleCues(r segmentReader, index, rate int, format bmff.TextFormat) cueReader {
	return func(ctx context.Context, f File, n int) ([]media.Cue, error) {
		sink := newCueSink(format, rate)
		_, err := a.withEarlierCues(func(ctx context.Context, f File, n int) ([]media.Cue, error) {
			return nil, r.readSegment(ctx, f, n, []int{index}, sink)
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

func (s *cueSink) Track(_ int, at int64) { s.at = at }

func (s *cueSink) Add(data []byte, ticks, _ int, _ bool) {
	for _, c := range s.decode(data) {
		c.Start, c.End = rtp.Duration(s.at, s.rate), rtp.Duration(s.at+int64(ticks), s.rate)
		if len(s.cues) < maxTextSamples {
			s.cues = append(s.cues, c)
		}
	}
	s.at += int64(ticks)
}

// cuesOf returns the cues for a segment. A caption lasts until the screen changes, and so is cut to the segment.
func (s *cueSink) cuesOf(segment Segment) []media.Cue {
	if s.format != bmff.CEA608 {
		return s.cues
	}
	return untilNext(s.cues, segment)
}

// addFragmented adds an alternate of a fragmented MP4. main reads the asset's own tracks.
func (a *Asset) addFragmented(x *otherTrak, main *fragmentReader, m *bmff.Movie, s *boxScanner, offset int64) error {
	r, first, last := newFragmentReader(m, []track{*x.track}), fragmentPosition{offset: offset}, len(a.tracks)-1
	if err := r.readMoovTables([]selectedTrak{x.selectedTrak}, s.size(), &first); err != nil {
		return err
	}
	r.points = slices.Clone(main.points)
	if r.moovTables != nil {
		r.points[0].offset = 0
	}
	for i, p := range r.points { // an estimate, for fragments without a tfdt box
		r.points[i].dts[0] = rtp.Ticks(rtp.Duration(p.dts[last], a.tracks[last].ClockRate), x.track.ClockRate)
	}
	a.Weight += int64(64 * len(r.points))
	if x.format != "" {
		a.addText(x.track.Track, x.CodecName(), a.sampleCues(r, 0, x.track.ClockRate, x.format))
		return nil
	}
	head, err := r.readHead(s, first)
	if err != nil {
		return err
	}
	if head.isWholeFile && head.firstPTS[0] == noSamples {
		return errNoFrames
	}
	sum := head.tracks[0]
	x.track.bitrate = muxedBitrate(sum.bytes, sum.samples, rtp.Duration(sum.ticks, x.track.ClockRate))
	a.addAudio(*x.track, r, 0)
	return nil
}
