package timeshift

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// The keys of the tracks that live HLS has in one playlist. Further tracks have those of media.Keys.
const (
	VideoKey = "v"
	AudioKey = "a"
)

// Follow records the segments of a muxer, and returns when that has ended or the recording cannot continue. The
// muxer's window is its queue: if the disk is too slow, segments leave it unrecorded, and no viewer waits.
func (r *Recording) Follow(ctx context.Context, m *hls.Muxer) error {
	f := follower{muxer: m, number: -1}
	for hasEnded := false; ctx.Err() == nil; {
		all, _, err := m.Segments(ctx) // a sealed muxer still has them
		next := slices.IndexFunc(all, func(s hls.Segment) bool { return s.Number > f.number })
		switch {
		case next >= 0:
			if err := f.write(ctx, r, all[next:]); err != nil {
				return err
			}
		case hasEnded:
			return nil
		case errors.Is(err, hls.ErrEnded): // sealing may have made its first segments
			hasEnded = true
		case err == nil:
			hasEnded = errors.Is(m.WaitSegment(ctx, f.number), hls.ErrEnded)
		}
	}
	return nil
}

// A follower converts the segments of one muxer.
type follower struct {
	muxer  *hls.Muxer
	number int64         // of the last segment
	tracks []Track       // of the last segment
	target time.Duration // a stretched segment may exceed that of the muxer
}

// write records segments, although they may leave the muxer meanwhile. A spare starts with a full window, which slides
// while its first segment waits for the other edges.
func (f *follower) write(ctx context.Context, r *Recording, all []hls.Segment) error {
	for i := 0; i < len(all) && ctx.Err() == nil; i++ {
		if err := r.Write(ctx, f.input(ctx, &all[i])); err != nil {
			return err
		}
	}
	return nil
}

// input describes a segment. Its Pack must be called before the next input.
func (f *follower) input(ctx context.Context, s *hls.Segment) *Input {
	tracks, runs := f.split(s)
	f.number, f.tracks = s.Number, tracks
	f.target = max(f.target, f.muxer.TargetDuration(), s.Lasts.Round(time.Second))
	format := Format{TargetDuration: f.target, Tracks: tracks, Muxer: f.muxer.Lineage()}
	format.HasID3 = s.Program != nil && s.Program.HasID3
	return &Input{
		Rendition: cmp.Or(f.muxer.Name(), MainRendition), Format: format, Sequence: s.Number,
		Discontinuity: s.Discontinuity() + s.Dates().Gaps, Zero: s.Zero, Start: s.Start, Duration: s.Lasts,
		IsKey: s.SAPType() > 0, IsGap: s.IsGap, StartsInGOP: s.StartsInGOP(),
		Pack: func(offset time.Duration) Packed { return f.pack(ctx, s, runs, offset) },
	}
}

// split returns the tracks of a segment, and the samples of each. Those of subtitles are nil.
func (f *follower) split(s *hls.Segment) (tracks []Track, runs []*mp4.TrackRun) {
	for i, d := range s.Describe() {
		t := Track{Track: d.Track, Key: d.Key, Init: d.Init, Bandwidth: d.Bandwidth}
		var run *mp4.TrackRun
		switch {
		case t.Kind == media.Video:
			t.Key, run = VideoKey, &s.Tracks()[i]
		case i < len(s.Head.Configs()):
			t.Key, run = AudioKey, &s.Tracks()[i]
		case t.IsDerived: // the past is converted on request
			continue
		case t.Kind == media.Audio:
			run = &s.ProgramTracks()[s.Program.Track(t.Key)]
		}
		if n := len(tracks); n < len(f.tracks) && hasSameInit(f.tracks[n], t) {
			t.Init = f.tracks[n].Init // so that an unchanged track compares as equal
		}
		tracks, runs = append(tracks, t), append(runs, run)
	}
	return tracks, runs
}

func (f *follower) pack(ctx context.Context, s *hls.Segment, runs []*mp4.TrackRun, offset time.Duration) (p Packed) {
	for i, t := range f.tracks {
		var span manifest.Span
		var pieces [][]byte
		if run := runs[i]; run == nil {
			start, end := (offset + s.Start).Milliseconds(), (offset + s.Start + s.Lasts).Milliseconds()
			span, pieces = manifest.Span{Start: start, Duration: end - start}, f.cues(ctx, s, t.Key, offset)
		} else if at, length := run.Span(); length > 0 {
			ticks := codec.Ticks(offset, t.Init.Configs()[0].ClockRate)
			span, pieces = manifest.Span{Start: at + ticks, Duration: length}, run.Fragment(s.Number, ticks)
		}
		p.Spans, p.Content = append(p.Spans, span), append(p.Content, pieces)
	}
	if s.Program != nil && s.Program.HasID3 {
		p.Content = append(p.Content, s.ID3Boxes(offset))
	}
	p.Splices = f.splices(s, offset)
	return p
}

func (f *follower) cues(ctx context.Context, s *hls.Segment, key string, offset time.Duration) [][]byte {
	cues := f.muxer.Cues(ctx, s, key)
	for i := range cues {
		cues[i].Start, cues[i].End = cues[i].Start+offset, cues[i].End+offset
	}
	text, _ := json.Marshal(cues) // never fails
	return [][]byte{text}
}

// splices returns the commands that take effect in a segment. The end of a break refers to its start by the time
// that this was recorded with.
func (f *follower) splices(s *hls.Segment, offset time.Duration) (some []manifest.Splice) {
	all, start := f.muxer.Splices(), time.Unix(0, int64(offset+s.Start)).Add(-sameStart)
	for i := range all {
		c := &all[i]
		c.Time = time.Unix(0, int64(offset+c.Time.Round(0).Sub(s.Zero))).Truncate(time.Millisecond)
		if c.Time.Before(start) || !c.Time.Before(start.Add(s.Lasts)) {
			continue
		}
		if c.Out != nil {
			c.Out = findSplice(all[:i], c.Out.ID)
		}
		some = append(some, *c)
	}
	return some
}

func findSplice(all []manifest.Splice, id uint32) *manifest.Splice {
	if i := slices.IndexFunc(all, func(s manifest.Splice) bool { return s.ID == id }); i >= 0 {
		return &all[i]
	}
	return nil
}
