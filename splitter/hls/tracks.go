package hls

import (
	"context"
	"sync"
	"time"

	"weir/splitter/mp4"
)

// A Segment is a complete one, for those who list them in other ways.
type Segment struct {
	Number int64
	Inits  int // heads before its own
	Head   *mp4.InitSegment
	Lasts  time.Duration
	// Zero is when the time 0 of the flow was by the clock of this machine. It follows when a camera's clock drifts away, by
	// so little from one segment to the next that no player minds.
	Zero time.Time

	source *segment
}

// Segments are the complete ones that can be fetched. The last listed of them stand in playlists. It waits for the first ones.
func (m *Muxer) Segments(ctx context.Context) (all []Segment, listed int, err error) {
	s, err := m.waitReady(ctx)
	if err != nil {
		return nil, 0, err
	}
	for i := range s.segments[:len(s.segments)-1] {
		g := &s.segments[i]
		all = append(all, Segment{g.number, g.initNumber, g.init, g.duration, g.zero, g})
	}
	return all, s.listed, nil
}

// Follow waits until there is a complete segment behind a number.
func (m *Muxer) WaitSegment(ctx context.Context, number int64) error {
	_, err := m.wait(ctx, m.blockTimeout(), func(s *state) bool { return s.segments[len(s.segments)-1].number > number+1 })
	return err
}

// An apart is a segment by its tracks, from when somebody asks.
type derivedForms struct {
	once   sync.Once
	tracks []mp4.TrackRun

	packing sync.Once
	packed  []byte // without MP4
}

// Tracks takes the segment apart, once for all who ask. The media stays where it is.
func (s *Segment) Tracks() []mp4.TrackRun { return s.source.tracks() }

func (g *segment) tracks() []mp4.TrackRun {
	g.derived.once.Do(func() {
		var pieces [][]byte
		for _, p := range g.parts {
			pieces = append(pieces, p.bytes)
		}
		g.derived.tracks = g.init.SplitTracks(pieces...)
	})
	return g.derived.tracks
}

// A segment's clock may be off that of the one before by maxDrift. Quartz needs a tenth of that. It is not moved for less than
// minDrift, so that segments mostly follow each other to the tick.
const (
	maxDrift = 3 * time.Millisecond
	minDrift = 10 * time.Millisecond
)

// A clock relates the time of a flow to that of this machine, by what came soonest: waiting on the way only adds to that.
type wallClock struct{ zero, earliest time.Time }

// note takes when time 0 was by what has just come.
func (c *wallClock) note(zero time.Time) {
	if c.earliest.IsZero() || zero.Before(c.earliest) {
		c.earliest = zero
	}
}

// next is for another segment.
func (c *wallClock) next() time.Time {
	off := c.earliest.Sub(c.zero)
	switch {
	case c.zero.IsZero():
		c.zero = c.earliest
	case !c.earliest.IsZero() && off.Abs() > minDrift:
		c.zero = c.zero.Add(min(max(off, -maxDrift), maxDrift))
	}
	c.earliest = time.Time{}
	return c.zero
}
