package hls

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// A joined rendition has the video and the default audio, where the muxed one lacks that: in a ladder, and for audio
// that is derived or that browsers refuse. The variants of ts.m3u8 are made of it. Edges exchange it as MP4.
//
// The audio may change independently of the video, so each segment has an init segment with its own number.
const (
	withAAC      rendition = "with-aac" // the audio is derived, if necessary
	withOriginal rendition = "with-original"
)

func (r rendition) isJoined() bool { return r == withAAC || r == withOriginal }

// joinedURI returns that of the playlist with the muxer's video and the default audio.
func (m *Muxer) joinedURI(s *playlistSnapshot, audio *manifest.Track) string {
	r := withOriginal
	if t, _ := s.lastComplete().track(rendition(audio.Key)); t != nil && t.IsMuxed {
		r = muxed
	} else if audio.IsDerived {
		r = withAAC
	}
	if m.ladder != nil {
		r = rendition(m.name + r.suffix())
	}
	return m.playlistURI(StandardPlaylist, r)
}

// joinedTrack returns the program's track for a joined rendition, or else muxed. A language that has stopped is chosen
// only if all have.
func (g *segment) joinedTrack(r rendition) rendition {
	if g.program == nil {
		return muxed
	}
	var all, present []manifest.Track
	for _, t := range g.program.Tracks {
		if t.IsDerived && r != withAAC {
			continue
		}
		all = append(all, g.describeFurther(t))
		isPresent := func(o mp4.ProgramTrack) bool { return o.ID == t.OriginalID() && !o.IsAbsent }
		if slices.ContainsFunc(g.program.Tracks, isPresent) {
			present = append(present, g.describeFurther(t))
		}
	}
	for _, tracks := range [][]manifest.Track{present, all} {
		if t := manifest.TSAudio(tracks); t != nil {
			return rendition(t.Key)
		}
	}
	return muxed
}

// audioMember returns the muxer with the audio of m's ladder, or nil.
func (m *Muxer) audioMember() *Muxer {
	if all := m.withLadder(); len(all) > 0 && all[0].name == AudioMember {
		return all[0]
	}
	return nil
}

// precedesAudio reports whether a segment ends before the audio of its ladder starts. A player that starts with such a
// segment takes the stream for silent.
func (m *Muxer) precedesAudio(g *segment) bool {
	audio := m.audioMember()
	if audio == nil {
		return false
	}
	all := audio.current.Load().segments
	return all != nil && g.end() <= all[0].start
}

// countJoined returns how many of its newest segments the audio of a ladder must keep for the joined renditions. Video
// with long GOPs has a longer window.
func (m *Muxer) countJoined(complete []segment) (n int) {
	if m.name != AudioMember || m.ladder == nil {
		return 0
	}
	for _, video := range m.ladder.Members() {
		i := slices.IndexFunc(complete, func(g segment) bool { return g.end() > video.segments[0].start })
		if video != m && i >= 0 {
			n = max(n, len(complete)-i)
		}
	}
	return min(n, max(m.listed, maxShortSegments))
}

// joinedFile returns an init segment or a segment of a joined rendition.
func (m *Muxer) joinedFile(ctx context.Context, s *playlistSnapshot, f fileID) (*Response, error) {
	r := f.rendition
	i := slices.IndexFunc(s.segments[:len(s.segments)-1], func(g segment) bool { return g.number == f.number && g.has(r) })
	if i < 0 || (f.kind == "seg" && f.tag != s.segments[i].tag) {
		return nil, ErrNotFound
	}
	g := &s.segments[i]
	audio, err := m.audioFor(ctx, s, i, r)
	if err != nil {
		return nil, err
	}
	a := &Response{Type: mp4Type, Keeps: m.FileTTL()}
	switch {
	case f.kind == "seg":
		audio.await(ctx)
		for _, p := range audio.parts {
			a.Keeps = min(a.Keeps, m.FileTTL(p.TrackRun))
		}
		a.Pieces = append(g.content(videoOnly), audio.fragments(f.number)...)
	case f.kind != "init":
		return nil, ErrNotFound
	case audio.init == nil:
		a.Pieces = [][]byte{g.init.Track(0).Bytes}
	default:
		a.Pieces = [][]byte{mp4.JoinInits(g.init.Track(0), audio.init).Bytes}
	}
	return a, ctx.Err()
}

// audioFor returns the audio of a joined rendition for segment i. In a ladder it waits for that, which may be later
// than the video. A sealed ladder that lacks some leaves the segment to its successor.
func (m *Muxer) audioFor(ctx context.Context, s *playlistSnapshot, i int, r rendition) (*joinedAudio, error) {
	g, member := &s.segments[i], m.audioMember()
	a := &joinedAudio{video: hlsts.Span{From: g.start, To: g.end()}}
	if member == nil {
		a.add(g, r)
		return a, nil
	}
	if i > 0 && s.segments[i-1].discontinuities == g.discontinuities {
		a.video.From = s.segments[i-1].end()
	}
	hasArrived := func(s *playlistSnapshot) bool { return s.isPaused || s.open().end() >= g.end() }
	if _, err := member.wait(ctx, maxAudioDelay, hasArrived); errors.Is(err, ErrEnded) {
		return nil, err
	}
	all := member.current.Load().segments
	for j := range all {
		if all[j].start < a.video.To && all[j].end() > a.video.From {
			a.add(&all[j], r)
		}
	}
	return a, nil
}

// maxAudioDelay is how long a joined segment waits for the audio of its ladder, which is padded sooner if it stops.
const maxAudioDelay = 3 * time.Second

// A joinedAudio is the audio for one segment of video.
type joinedAudio struct {
	video hlsts.Span
	init  *mp4.InitSegment // nil if there is no audio
	parts []audioPart
}

type audioPart struct {
	mp4.TrackRun
	share hlsts.Span
}

// add takes the video's share of a segment's audio, unless that has another configuration than the audio before it.
func (a *joinedAudio) add(g *segment, r rendition) {
	init := g.init.Track(len(g.init.Configs()) - 1)
	t, track := g.track(g.joinedTrack(r))
	if t != nil {
		init = t.Init
	}
	hasChanged := a.init != nil && !bytes.Equal(a.init.Bytes, init.Bytes)
	if hasChanged || init.Configs()[0].Kind != media.Audio {
		return
	}
	start := g.start
	for i := range g.parts {
		p := &g.parts[i]
		share, ok := a.video.Share(hlsts.Span{From: start, To: start + p.duration})
		start += p.duration
		if ok {
			a.init, a.parts = init, append(a.parts, audioPart{g.audioOf(p, track), share})
		}
	}
}

// await waits for derived audio. If the conversion fails, which raises an alert, the video goes on with silence.
func (a *joinedAudio) await(ctx context.Context) {
	for i := range a.parts {
		if a.parts[i].Await(ctx) != nil {
			return
		}
	}
}

// fragments returns the audio as the second track.
func (a *joinedAudio) fragments(number int64) (all [][]byte) {
	for _, p := range a.parts {
		if samples, _ := p.Size(); samples == 0 {
			continue
		}
		if frames := p.share.Trim(a.init.Frames(bytes.Join(p.Fragment(0, 0), nil))); len(frames) > 0 {
			var b mp4.FragmentBuilder
			addTrack(&b, 2, a.init.Configs()[0], frames)
			all = append(all, b.Fragment(number))
		}
	}
	return all
}
