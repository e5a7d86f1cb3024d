package hls

import (
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
)

// Playlists only label segments with their dates. The timestamps of DASH and of recordings are dates, so a Segment has
// its media stretched to them.

// observe records the arrival of fragments.
func (m *Muxer) observe(fs []*mp4.Fragment) {
	last := fs[len(fs)-1]
	switch {
	case m.ladder != nil:
		m.ladder.observe(m, fs)
	case m.opt.LiveEdge != nil:
		pts, arrived := m.opt.LiveEdge()
		m.clock.Observe(pts+last.PresentationTime()-last.PTS, arrived)
	default:
		m.clock.Observe(last.Begins+last.Lasts, time.Now())
	}
}

// place dates a segment that starts with f. previous is nil if it continues none.
func (m *Muxer) place(g, previous *segment, f *mp4.Fragment) {
	g.dates = m.clock.Span(g.start, 0)
	switch {
	case m.opt.Date == nil:
		g.date = g.dates.Zero
	case previous == nil:
		g.date = m.opt.Date(f).Add(-f.Begins)
	default:
		off, limit := m.opt.Date(f).Sub(previous.date.Add(f.Begins)), previous.duration/200
		g.date = previous.date.Add(min(max(off, -limit), limit))
	}
	if m.ladder != nil {
		g.discontinuities = m.ladder.discontinuityAt(g.start)
	}
}

// stretchAt returns how far the stretching of the segment moves a media time.
func (g *segment) stretchAt(at time.Duration) time.Duration {
	share := float64(min(max(at-g.start, 0), g.duration)) / float64(max(g.duration, 1))
	return g.dates.StretchAt(share)
}

// stretch returns the segment's runs with the duration that its dates give them.
func (g *segment) stretch(runs []mp4.TrackRun, config func(track int) *mp4.TrackConfig) []mp4.TrackRun {
	if g.dates.Stretch == 0 {
		return runs
	}
	runs = slices.Clone(runs)
	for i := range runs {
		if _, length := runs[i].Span(); length > 0 {
			runs[i].Stretch(config(i), g.dates)
		}
	}
	return runs
}
