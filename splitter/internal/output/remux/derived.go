package remux

import (
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/derive"
)

// WithAAC returns tracks, and the derived ones that give HLS and DASH each language in AAC. MP3 needs none without
// video, since it is then served as packed audio.
func WithAAC(f *live.Feed, tracks []media.Track) []media.Track {
	if !f.Converters().IsEnabled() {
		return tracks
	}
	hasVideo := media.Select(tracks, media.Video, media.Any) != nil
	plays := func(t *media.Track) bool { return t.IsAAC() || t.IsMP3() && !hasVideo }
	for _, t := range derive.Originals(tracks, plays) {
		tracks = append(slices.Clip(tracks), media.Derive(&t, media.AAC))
	}
	return tracks
}

// NewProgramPackager returns the packager of HLS and DASH for some tracks of f.
func NewProgramPackager(f *live.Feed, tracks []media.Track) (*mp4.Packager, error) {
	p, err := mp4.NewProgramPackager(WithAAC(f, tracks))
	if err != nil {
		return nil, err
	}
	if main := p.Tracks()[0]; isRaw(main) && derive.Err(f, new(media.Derive(&main, media.AAC))) != nil {
		return nil, mp4.ErrTracks
	}
	return p, nil
}

// isRaw reports whether a packager takes a track only for a later conversion.
func isRaw(t media.Track) bool { return media.RawAudioOf(&t) != nil }

// A derivedInput supplies a packager with one derived track. The frames of the original set its pace, so that it is
// interleaved with the video as that is, also in the history.
type derivedInput struct {
	*derive.Reader
	original int           // its ID
	isShared bool          // the packager takes the original too
	until    time.Duration // how far that has come; 0 before its first frame
}

// take notes new tracks of the packager, and returns those that it needs from the flow for them.
func (g *guardedSink) take(tracks []media.Track) []media.Track {
	s, known := g.member.Stage, len(g.tracks)
	for _, t := range tracks {
		isOriginal := func(o media.Track) bool { return o.ID == t.OriginalID() }
		if t.IsDerived {
			mode := derive.Converted
			if g.Sink.TakesPromises() {
				mode = derive.Promised
			}
			g.derived = append(g.derived, &derivedInput{
				Reader: derive.Open(s.Feed, s.Flow, &t, mode), original: t.OriginalID(),
				isShared: slices.ContainsFunc(g.Sink.Tracks(), isOriginal),
			})
			t = media.TrackOf(&s.Flow.Session().Media[t.OriginalID()], t.OriginalID())
		}
		if !slices.ContainsFunc(g.tracks, isOriginal) {
			g.tracks = append(g.tracks, t)
		}
	}
	return g.tracks[known:]
}

// writeDerived writes the derived frames that are due before f, and reports whether the packager takes f itself.
func (g *guardedSink) writeDerived(f *media.Frame) (isTaken bool) {
	isTaken = true
	for _, in := range g.derived {
		if f.Track == in.original {
			if in.until == 0 {
				in.SkipTo(f.PTS)
			}
			in.Update()
			in.until, isTaken = f.PTS+f.Duration, in.isShared
		}
		for derived := range in.Frames(in.until) {
			g.Sink.WriteFrame(derived)
		}
	}
	return isTaken
}
