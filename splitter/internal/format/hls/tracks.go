package hls

import (
	"context"
	"sync"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/timeline"
)

// A Segment is a complete media segment, as package dash needs it. If the source has not kept to real time, the
// segment and its media are stretched from Start on, so that it ends where the next one starts.
type Segment struct {
	Number int64
	Inits  int // number of its init segment
	Head   *mp4.InitSegment
	Lasts  time.Duration
	// Zero is the wall-clock time of media time 0. It may differ between segments.
	Zero time.Time

	Start   time.Duration // the media time of its first frame
	Program *mp4.Program  // may be nil
	IsGap   bool          // it has no media; see Muxer.FillGap

	source *segment
}

// Segments returns all complete segments that can be fetched, oldest first. listed is how many of the newest are in the
// playlists. Segments waits until there is a complete segment.
func (m *Muxer) Segments(ctx context.Context) (all []Segment, listed int, err error) {
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, 0, err
	}
	for i := range s.segments[:len(s.segments)-1] {
		all = append(all, s.segments[i].export())
	}
	return all, s.listed, nil
}

func (g *segment) export() Segment {
	return Segment{
		Number: g.number, Inits: g.initNumber, Head: g.init, Lasts: g.duration + g.dates.Stretch, Zero: g.dates.Zero,
		Start: g.start, Program: g.program, IsGap: g.isGap, source: g,
	}
}

// Window returns Options.Window.
func (m *Muxer) Window() time.Duration { return m.opt.Window }

// WaitSegment waits until a segment after the given number is complete.
func (m *Muxer) WaitSegment(ctx context.Context, number int64) error {
	_, err := m.wait(ctx, m.blockTimeout(), func(s *playlistSnapshot) bool {
		return s.segments[len(s.segments)-1].number > number+1
	})
	return err
}

// segmentFormatCache caches other representations of a complete segment, each built on first use.
type segmentFormatCache struct {
	once   sync.Once
	tracks []mp4.TrackRun

	splitting   sync.Once
	programRuns []mp4.TrackRun

	packing sync.Once
	packed  []byte // as packed audio
}

// Discontinuity returns the segment's discontinuity sequence number.
func (s *Segment) Discontinuity() int64 { return s.source.discontinuities }

// Dates returns how the segment is mapped to the wall clock.
func (s *Segment) Dates() timeline.Span { return s.source.dates }

// Tracks returns the segment's samples by track. The media is not copied.
func (s *Segment) Tracks() []mp4.TrackRun {
	return s.source.stretch(s.source.tracks(), func(i int) *mp4.TrackConfig { return s.Head.Configs()[i] })
}

// ProgramTracks returns the samples of the program's audio tracks, by their index there.
func (s *Segment) ProgramTracks() []mp4.TrackRun {
	config := func(i int) *mp4.TrackConfig { return s.Program.Tracks[i].Init.Configs()[0] }
	return s.source.stretch(s.source.programRuns(), config)
}

func (g *segment) programRuns() []mp4.TrackRun {
	g.derived.splitting.Do(func() {
		g.derived.programRuns = make([]mp4.TrackRun, len(g.program.Tracks))
		for track := range g.program.Tracks {
			for i := range g.parts {
				g.derived.programRuns[track].Extend(g.audioOf(&g.parts[i], track))
			}
		}
	})
	return g.derived.programRuns
}

// Offered returns the further audio and the subtitles that new players can choose. If there is further audio, the
// result also has the track that is in Head.
func (s *Segment) Offered() (audio, subtitles []mp4.ProgramTrack) { return s.source.offered() }

// ID3Boxes returns the segment's ID3 tags as emsg boxes, with times that are moved by offset.
func (s *Segment) ID3Boxes(offset time.Duration) [][]byte {
	return tagBoxes(s.source.parts, func(at time.Duration) time.Duration { return offset + s.source.stretchAt(at) })
}

// Cues returns the cues of a subtitle track in a segment. It may wait briefly for late ones.
func (m *Muxer) Cues(ctx context.Context, s *Segment, key string) []media.Cue {
	g := s.source
	cues := m.awaitCues(ctx, key, g.start, g.start+g.duration, segmentCueDelay)
	for i, c := range cues {
		cues[i].Start, cues[i].End = c.Start+g.stretchAt(c.Start), c.End+g.stretchAt(c.End)
	}
	return cues
}

// Splices returns the listed splice commands, with times on the timeline of Segment.Zero.
func (m *Muxer) Splices() (all []manifest.Splice) {
	for _, s := range m.listedSplices(m.current.Load()) {
		s.Time = s.WallTime
		all = append(all, s.Splice)
	}
	return all
}

// StartsInGOP reports whether the segment starts with neither a keyframe nor an intra refresh.
func (s *Segment) StartsInGOP() bool { return s.source.startsInGOP() }

func (g *segment) startsInGOP() bool { return g.keySize == 0 && !g.isGap }

// SAPType returns the highest type of stream access point (ISO/IEC 14496-12 §I.3) that the segment may start with: 1
// for a keyframe, 3 for a keyframe with leading frames, or 0 if it starts with another frame.
func (s *Segment) SAPType() int {
	g := s.source
	if g.keySize == 0 || g.isRefresh {
		return 0
	}
	key, _ := g.init.SplitTracks(g.parts[0].bytes[:g.keySize])[0].Span()
	if earliest, _ := g.tracks()[0].Span(); earliest < key {
		return 3
	}
	return 1
}

func (g *segment) tracks() []mp4.TrackRun {
	g.derived.once.Do(func() { g.derived.tracks = g.init.SplitTracks(g.media()...) })
	return g.derived.tracks
}
