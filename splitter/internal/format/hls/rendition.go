package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// A rendition is what one media playlist presents of the segments: the key of a track of their mp4.Program, or one of
// these constants. All renditions thus share their numbers, durations, discontinuities and parts.
type rendition string

const (
	muxed     rendition = ""      // the video and the main audio
	videoOnly rendition = "video" // for players that get their audio from another rendition
)

// suffix returns what distinguishes the rendition's file names.
func (r rendition) suffix() string {
	if r == muxed {
		return ""
	}
	return "_" + string(r)
}

// track returns the track of a rendition other than muxed and videoOnly, and its index in the program, or nil.
func (g *segment) track(r rendition) (*mp4.ProgramTrack, int) {
	i := g.program.Track(string(r))
	if i < 0 {
		return nil, i
	}
	return &g.program.Tracks[i], i
}

func (g *segment) has(r rendition) bool {
	if r == videoOnly || r.isJoined() {
		return g.init.HasVideo()
	}
	return r == muxed || g.program.Track(string(r)) >= 0
}

// initOf returns the init segment of a rendition that g has. It is nil for subtitles.
func (g *segment) initOf(r rendition) *mp4.InitSegment {
	if t, _ := g.track(r); t != nil {
		return t.Init
	}
	return g.init
}

// audioOf returns the samples that a part has of an audio track of the program, or for -1 of the muxed audio.
func (g *segment) audioOf(p *partialSegment, track int) (run mp4.TrackRun) {
	switch {
	case p.filler:
	case track < 0, g.program.Tracks[track].IsMuxed:
		runs := g.init.SplitTracks(p.bytes)
		return runs[len(runs)-1]
	case track < len(p.audio):
		return p.audio[track]
	}
	return run
}

// startOf returns the time of a rendition's first sample. ok is false if the segment has none.
func (g *segment) startOf(r rendition) (start time.Duration, ok bool) {
	t, track := g.track(r)
	if t == nil || t.Init == nil {
		return g.start, g.has(r)
	}
	for i := range g.parts {
		run := g.audioOf(&g.parts[i], track)
		if at, length := run.Span(); length > 0 {
			return media.Time(at, t.Init.Configs()[0].ClockRate), true
		}
	}
	return g.start, false
}

// content returns a complete segment of a rendition in MP4.
func (g *segment) content(r rendition) [][]byte {
	switch t, track := g.track(r); {
	case t != nil:
		return g.withTags(r, g.parts, g.programRuns()[track].Fragment(g.number, 0))
	case r == videoOnly:
		return g.withTags(r, g.parts, g.tracks()[0].Fragment(g.number, 0))
	}
	return g.withTags(r, g.parts, g.media())
}

// partContent returns part i of a rendition in MP4. The part starts at the given time.
func (g *segment) partContent(r rendition, i int, start time.Duration) [][]byte {
	p, parts := &g.parts[i], g.parts[i:i+1]
	switch t, track := g.track(r); {
	case t != nil:
		run := g.audioOf(p, track)
		if samples, _ := run.Size(); samples == 0 {
			return g.withTags(r, parts, [][]byte{emptyFragment(t.Init, start)})
		}
		return g.withTags(r, parts, run.Fragment(int64(p.number), 0))
	case p.filler:
	case r == videoOnly, i == 0 && g.startsWithoutAudio():
		return g.withTags(r, parts, g.init.SplitTracks(p.bytes)[0].Fragment(int64(p.number), 0))
	}
	return g.withTags(r, parts, [][]byte{p.bytes})
}

// startsWithoutAudio reports whether the first part has only the empty audio track of mp4.Fragment.StartBytes. The part
// is then served without that: hls.js would take it for a part without media, and skip the whole segment.
func (g *segment) startsWithoutAudio() bool {
	if len(g.init.Configs()) < 2 {
		return false
	}
	samples, _ := g.init.SplitTracks(g.parts[0].bytes)[1].Size()
	return samples == 0
}

// withTags puts the ID3 tags of some parts before their media. They go with the video, if there is any.
func (g *segment) withTags(r rendition, parts []partialSegment, pieces [][]byte) [][]byte {
	isBesideVideo := r != muxed && r != videoOnly && g.init.HasVideo()
	if g.program == nil || !g.program.HasID3 || isBesideVideo {
		return pieces
	}
	return append(tagBoxes(parts, func(time.Duration) time.Duration { return 0 }), pieces...)
}

func tagBoxes(parts []partialSegment, offsetAt func(pts time.Duration) time.Duration) (boxes [][]byte) {
	for i := range parts {
		for _, tag := range parts[i].tags {
			boxes = append(boxes, tag.Box(offsetAt(tag.PTS)))
		}
	}
	return boxes
}

// offered returns the tracks that new players can choose, in the order of the source. Audio is among them only if the
// muxed rendition lacks some. See also withDerived.
func (g *segment) offered() (audio, subtitles []mp4.ProgramTrack) {
	if g.program == nil {
		return nil, nil
	}
	for _, t := range g.program.Tracks {
		if t.Kind == media.Text {
			subtitles = append(subtitles, t)
		} else if t.IsMuxed || !t.IsAbsent && !t.IsDerived {
			audio = append(audio, t)
		}
	}
	if len(audio) == 1 && audio[0].IsMuxed {
		return nil, subtitles
	}
	slices.SortFunc(audio, func(a, b mp4.ProgramTrack) int { return a.ID - b.ID })
	return audio, subtitles
}

// variant returns the rendition that new players get as the variant, given the audio that is offered to them.
func (g *segment) variant(audio []mp4.ProgramTrack) rendition {
	if audio != nil && g.init.HasVideo() && len(g.init.Configs()) > 1 {
		return videoOnly
	}
	return muxed
}

// renditions returns those of the multivariant playlist.
func (s *playlistSnapshot) renditions() (all []rendition) {
	g := s.lastComplete()
	audio, subtitles := g.offered()
	audio = g.withDerived(audio, false)
	if audio == nil || g.init.HasVideo() {
		all = append(all, g.variant(audio))
	}
	for _, t := range slices.Concat(audio, subtitles) {
		if !manifest.IsUnlisted(t.Init) {
			all = append(all, rendition(t.Key))
		}
	}
	return all
}
