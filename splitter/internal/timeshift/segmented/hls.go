package segmented

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/timeshift"
)

// Index returns the multivariant playlist of a view.
func Index(ctx context.Context, w *timeshift.Window, v View) (*hls.Response, error) {
	p, err := describe(ctx, w, v)
	if err != nil {
		return nil, err
	}
	return &hls.Response{Type: manifest.PlaylistType, Pieces: [][]byte{p.AppendHLS(nil)}}, nil
}

// An index is the model of a multivariant playlist.
type index struct {
	manifest.Multivariant
	view       View     // in the names of its media playlists
	renditions []string // of its variants with video
}

func describe(ctx context.Context, w *timeshift.Window, v View) (*index, error) {
	v, err := v.clamp(w)
	if err != nil {
		return nil, err
	}
	sample := v
	if v.isDelayed() { // like a live player, it gets the tracks of the present
		sample.End = v.Start.Add(time.Minute)
	}
	all, err := sample.renditions(ctx, w)
	if err != nil {
		return nil, err
	}
	if v.isOver(all[0].segments, time.Now()) {
		v.Began = time.Time{} // all players get the same names
	}
	if at := codecChanges(all); v.isWhole() && at != nil { // players start at the end, and cannot change codecs
		v.since = at[len(at)-1].Add(manifest.Tolerance)
	}
	if v.isWhole() {
		all = withoutFailed(all)
	}
	p := &index{view: v}
	for _, r := range all {
		for _, t := range tracksOf(r.segments[indexAt(r.segments, v.since):]) {
			t.URI = selector{r.name, t.Key}.fileName(v.String() + ".m3u8")
			if t.Kind == media.Video {
				p.Variants = append(p.Variants, manifest.Variant{Track: t})
				p.renditions = append(p.renditions, r.name)
			} else if !manifest.IsUnlisted(t.Init) {
				p.Renditions = append(p.Renditions, t)
			}
		}
	}
	if p.Variants == nil && !slices.ContainsFunc(p.Renditions, isAudio) {
		return nil, errNotRecorded
	}
	if all[0].name == timeshift.MainRendition {
		muxMainAudio(&p.Multivariant, v)
	}
	return p, nil
}

// withoutFailed leaves out the video renditions that end in a gap, unless all do, as the live playlist does. ffmpeg
// waits for a segment of each.
func withoutFailed(all []rendition) []rendition {
	isVideo := func(r rendition) bool { return r.name != hls.AudioMember }
	hasFailed := func(r rendition) bool { return isVideo(r) && r.segments[len(r.segments)-1].IsGap }
	if rest := slices.DeleteFunc(slices.Clone(all), hasFailed); slices.ContainsFunc(rest, isVideo) {
		return rest
	}
	return all
}

func isAudio(t manifest.Track) bool { return t.Kind == media.Audio }

// muxMainAudio moves the audio into the variant if there is no other, as in a live playlist.
func muxMainAudio(p *manifest.Multivariant, v View) {
	i := slices.IndexFunc(p.Renditions, isAudio)
	if i < 0 || p.Renditions[i].Key != timeshift.AudioKey || slices.ContainsFunc(p.Renditions[i+1:], isAudio) {
		return
	}
	audio := p.Renditions[i]
	p.Renditions = slices.Delete(p.Renditions, i, i+1)
	if p.Variants == nil {
		p.Variants = []manifest.Variant{{Track: audio}}
		return
	}
	muxed := &p.Variants[0]
	muxed.URI = selector{timeshift.MainRendition, muxedKey}.fileName(v.String() + ".m3u8")
	muxed.Init, muxed.Bandwidth = mp4.JoinInits(muxed.Init, audio.Init), muxed.Bandwidth+audio.Bandwidth
}

// Playlist returns the file, which must be a media playlist. If canSkip is set, the client takes a delta update.
func (f *File) Playlist(ctx context.Context, w *timeshift.Window, now time.Time, canSkip bool) (*hls.Response, error) {
	v := f.view
	listed, err := v.listed(ctx, w, f.rendition, now)
	if err == nil {
		listed, err = f.withTrack(ctx, w, listed)
	}
	if err != nil {
		return nil, err
	}
	hasTrack := func(s *timeshift.Segment) bool { return v.isDelayed() || f.tracks(s.Format) != nil } // it may return
	if !slices.ContainsFunc(listed, hasTrack) {
		return nil, errNotRecorded
	}
	first := listed[0]
	p := manifest.MediaPlaylist{
		TargetDuration: targetDuration(listed), MediaSequence: first.Number, DiscontinuitySequence: &first.Format.Run,
		IsVOD: v.isOver(listed, now), Start: v.startIn(first),
	}
	p.IsEvent = !v.IsOpen() && v.End.Sub(v.Start) <= w.Length // a longer range loses segments before it is over
	// The delta after a short playlist would skip segments that the player lacks.
	if !p.IsVOD && !v.isStarting(now) {
		p.SkipUntil = 6 * p.TargetDuration // rfc8216bis §4.4.3.8
	}
	if canSkip && p.SkipUntil > 0 {
		p.Skipped = skippable(listed, p.SkipUntil)
	}
	f.list(&p, listed)
	if skipped := f.leadIn(ctx, w, first); skipped > 0 {
		p.Start = max(p.Start-skipped, time.Millisecond)
		if p.Skipped == 0 {
			entry, millis := &p.Segments[0], (skipped + time.Millisecond - 1).Milliseconds()
			entry.URI = f.of(listed[0].Format).fileName(fmt.Sprintf("s%d-%d.m4s", first.Start.UnixMilli(), millis))
			entry.Date, entry.Duration = entry.Date.Add(skipped), entry.Duration-skipped
		}
	}
	if f.isTS {
		hlsts.ConvertPlaylist(&p)
	}
	return &hls.Response{Type: manifest.PlaylistType, Pieces: [][]byte{p.AppendHLS(nil)}}, nil
}

// leadIn returns how much of a segment's video precedes the last keyframe at or before the view's start. ffmpeg and VLC
// ignore EXT-X-START, and would begin several short GOPs early.
func (f *File) leadIn(ctx context.Context, w *timeshift.Window, s *timeshift.Segment) time.Duration {
	some, early := f.tracks(s.Format), f.view.Start.Sub(s.Start)
	hasVideo := some != nil && s.Format.Tracks[some[0]].Kind == media.Video && s.Spans[some[0]].Duration > 0
	if early <= 0 || !hasVideo || s.IsGap {
		return 0
	}
	content, err := w.Read(ctx, s)
	if err != nil {
		return 0 // the request for the segment reports it
	}
	_, skipped := skipToKeyframe(&s.Format.Tracks[some[0]], content[some[0]], early)
	return skipped
}

// PlaylistID identifies the text of Playlist in a window. Viewers have names of their own, but share most texts.
func (f *File) PlaylistID(ctx context.Context, w *timeshift.Window, now time.Time) string {
	v := f.view
	if !v.isDelayed() && !v.isStarting(now) {
		return f.fileName(View{Range: v.Range, since: v.since}.String())
	}
	listed, _ := v.listed(ctx, w, f.rendition, now) // Playlist gets the error
	if len(listed) == 0 {
		return f.name
	}
	return f.fileName(fmt.Sprint(listed[0].Start.UnixMilli(), len(listed), int64(v.startIn(listed[0])), v.End.UnixMilli()))
}

// skippable returns how many segments lie wholly before the last stretch of the given duration.
func skippable(all []*timeshift.Segment, kept time.Duration) int {
	n := len(all)
	for ; n > 0 && kept > 0; n-- {
		kept -= all[n-1].Duration
	}
	return n
}

// maxMissedRuns bounds the discontinuity tags before one segment.
const maxMissedRuns = 16

// list adds segments to a playlist, without those that it skips.
func (s selector) list(p *manifest.MediaPlaylist, all []*timeshift.Segment) {
	for _, g := range all {
		p.Splices = append(p.Splices, g.Splices...)
	}
	extension, hasInit := s.container(all)
	previous, init := all[max(p.Skipped-1, 0)].Format, ""
	var format *timeshift.Format
	var tracks []int
	for _, g := range all[p.Skipped:] {
		entry := manifest.Segment{
			URI:      s.of(g.Format).fileName(fmt.Sprint("s", g.Start.UnixMilli(), extension)),
			Duration: g.Duration, Date: g.Start, IsDiscontinuity: g.Format.Run != previous.Run,
			// All renditions must count the same discontinuities, also if one has no segment between two of them.
			MissedDiscontinuities: int(min(max(g.Format.Run-previous.Run-1, 0), maxMissedRuns)),
		}
		if g.Format != format {
			format, tracks = g.Format, s.tracks(g.Format)
			if name := s.of(format).initName(format); hasInit && tracks != nil && name != init {
				entry.Init, init = name, name
			}
		}
		entry.IsGap = g.IsGap || !slices.ContainsFunc(tracks, func(i int) bool { return g.Spans[i].Duration > 0 })
		p.Segments, previous = append(p.Segments, entry), g.Format
	}
}

// container returns the extension of the selected tracks' HLS segments, and whether they need an init segment.
func (s selector) container(all []*timeshift.Segment) (extension string, hasInit bool) {
	i := slices.IndexFunc(all, func(g *timeshift.Segment) bool { return s.tracks(g.Format) != nil })
	if i < 0 {
		return ".m4s", true
	}
	switch t := &all[i].Format.Tracks[s.tracks(all[i].Format)[0]]; {
	case t.Init == nil:
		return ".vtt", false
	case isPacked(t):
		return ".mp3", false
	}
	return ".m4s", true
}
