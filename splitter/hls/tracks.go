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

	of *segment
}

// Segments are the complete ones that can be fetched. The last listed of them stand in playlists. It waits for the first ones.
func (m *Muxer) Segments(ctx context.Context) (all []Segment, listed int, err error) {
	s, err := m.first(ctx)
	if err != nil {
		return nil, 0, err
	}
	for i := range s.segments[:len(s.segments)-1] {
		g := &s.segments[i]
		all = append(all, Segment{g.number, g.inits, g.head, g.lasts, g.zero, g})
	}
	return all, s.lists, nil
}

// Follow waits until there is a complete segment behind a number.
func (m *Muxer) WaitSegment(ctx context.Context, number int64) error {
	_, err := m.wait(ctx, m.limit(), func(s *state) bool { return s.segments[len(s.segments)-1].number > number+1 })
	return err
}

// An apart is a segment by its tracks, from when somebody asks.
type apart struct {
	once   sync.Once
	tracks []mp4.TrackRun

	packing sync.Once
	packed  []byte // without MP4
}

// Tracks takes the segment apart, once for all who ask. The media stays where it is.
func (s *Segment) Tracks() []mp4.TrackRun { return s.of.tracks() }

func (g *segment) tracks() []mp4.TrackRun {
	g.apart.once.Do(func() {
		var pieces [][]byte
		for _, p := range g.parts {
			pieces = append(pieces, p.bytes)
		}
		g.apart.tracks = g.head.SplitTracks(pieces...)
	})
	return g.apart.tracks
}

// A segment's clock may be off that of the one before by maxDrift. Quartz needs a tenth of that. It is not moved for less than
// minDrift, so that segments mostly follow each other to the tick.
const (
	maxDrift = 3 * time.Millisecond
	minDrift = 10 * time.Millisecond
)

// A clock relates the time of a flow to that of this machine, by what came soonest: waiting on the way only adds to that.
type clock struct{ zero, soonest time.Time }

// note takes when time 0 was by what has just come.
func (c *clock) note(zero time.Time) {
	if c.soonest.IsZero() || zero.Before(c.soonest) {
		c.soonest = zero
	}
}

// next is for another segment.
func (c *clock) next() time.Time {
	off := c.soonest.Sub(c.zero)
	switch {
	case c.zero.IsZero():
		c.zero = c.soonest
	case !c.soonest.IsZero() && off.Abs() > minDrift:
		c.zero = c.zero.Add(min(max(off, -maxDrift), maxDrift))
	}
	c.soonest = time.Time{}
	return c.zero
}
