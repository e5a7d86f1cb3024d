package dash

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/manifest"
)

// A run is a muxer's consecutive segments with one format.
type run struct {
	format   string // see formatOf
	first    int64  // the number of its first segment
	start    time.Duration
	checksum uint32 // of its init segment
	sapType  int    // of all its segments so far
}

// formatOf returns what must not change within a Period.
func formatOf(s *hls.Segment) string { return fmt.Sprint(s.Inits, s.IsGap, offeredTracks(s)) }

// split divides segments into runs.
func split(all []hls.Segment) (runs [][]hls.Segment) {
	for len(all) > 0 {
		n, format := 1, formatOf(&all[0])
		for n < len(all) && formatOf(&all[n]) == format {
			n++
		}
		runs, all = append(runs, all[:n]), all[n:]
	}
	return runs
}

// A history has the runs of one muxer that have started a Period, and are still listed.
type history struct {
	origin int64 // the number of the first segment that has been listed
	runs   []*run
}

// runOf returns the run of the first listed segment of one, or nil if it is new.
func (w *window) runOf(s *hls.Segment) *run {
	for _, r := range w.runs {
		if max(r.first, w.segments[0].Number) == s.Number && r.format == formatOf(s) {
			return r
		}
	}
	return nil
}

// A change is the beginning of a run.
type change struct {
	at    time.Duration
	start time.Duration // of the Period for it; not after at
	run   *run
	of    *history
}

// follow gives the new runs their start, and returns the time before which segments must start to be listed. In a
// ladder, all renditions have reached that, so a failure never shortens a Period of which players have loaded more.
func (p *presentation) follow(windows []window, horizon time.Duration) time.Duration {
	horizon -= manifest.MinPeriod / 10 // the same cut differs a little between audio and video
	var changes []change
	for i := range windows {
		p.recall(&windows[i])
		changes = append(changes, p.changes(&windows[i], windows)...)
	}
	slices.SortStableFunc(changes, func(a, b change) int { return cmp.Compare(a.at, b.at) })
	for _, c := range changes {
		if c.start < p.newest.start+manifest.MinPeriod {
			c.start = c.at
		}
		switch {
		case c.at < p.newest.at+manifest.MinPeriod: // it joins the newest Period
		case c.at+manifest.MinPeriod > horizon: // further changes may yet join it
			return min(c.start, horizon)
		default:
			p.newest = c
		}
		c.run.start = p.newest.start.Truncate(time.Millisecond)
		c.of.runs = append(c.of.runs, c.run)
	}
	if len(windows) == 1 {
		return manifest.Forever
	}
	return horizon
}

// recall sets the history of a window, and forgets the runs that have left it.
func (p *presentation) recall(w *window) {
	first := w.segments[0].Number
	if p.histories == nil {
		p.histories = map[string]*history{}
	}
	w.history = cmp.Or(p.histories[w.id], &history{origin: first})
	p.histories[w.id] = w.history
	for len(w.runs) > 1 && w.runs[1].first <= first {
		w.runs = w.runs[1:]
	}
}

// changes returns the new runs of one of the windows. The first Period starts at the Unix epoch, so that another muxer
// of the same stream describes it identically.
func (p *presentation) changes(w *window, windows []window) (all []change) {
	for i, segments := range split(w.segments) {
		s := &segments[0]
		if w.runOf(s) != nil {
			continue
		}
		r := &run{format: formatOf(s), first: s.Number, checksum: crc32.ChecksumIEEE(s.Head.Bytes), sapType: 1}
		c := change{presentationStart(s), presentationStart(s), r, w.history}
		switch {
		case i == 0 && p.text == nil:
			c.at, c.start = 0, 0
		case s.IsGap:
			c.start = lastKeyframe(windows, c.at)
		case i == 0 && w.runs == nil: // a new rendition, whose older segments lie in what players have loaded
			c.at = presentationStart(&segments[len(segments)-1])
			c.start = c.at
		}
		all = append(all, c)
	}
	return all
}

// lastKeyframe returns the start of the segment at a time, in the first rendition that has video there, or else that
// time. Players drop the frames before a Period, and so would have a hole up to the next keyframe if it started later.
func lastKeyframe(windows []window, at time.Duration) time.Duration {
	for _, w := range windows {
		i := slices.IndexFunc(w.segments, func(s hls.Segment) bool { return endOf(&s) > at+manifest.Tolerance })
		if i >= 0 && !w.segments[i].IsGap && w.source.Name() != hls.AudioMember {
			return min(at, presentationStart(&w.segments[i]))
		}
	}
	return at
}

// startOf and endOf return the times of a segment on the manifest's timeline, by its DTS.
func startOf(s *hls.Segment) time.Duration { return time.Duration(s.Zero.UnixNano()) + s.Start }
func endOf(s *hls.Segment) time.Duration   { return startOf(s) + s.Lasts }

// presentationStart returns the time at which a segment's first frame is presented, or its gap starts.
func presentationStart(s *hls.Segment) time.Duration {
	if s.IsGap {
		return startOf(s)
	}
	if at, duration := spanOf(s, muxedTracks[0]); duration > 0 {
		return rtp.Duration(at, s.Head.Configs()[0].ClockRate)
	}
	return startOf(s)
}
