package hlsfile

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/scte35"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/asset/tsfile"
)

// addSplices sets Splices from the markers in the asset's media playlist.
func addSplices(a *index.Builder, h *playlist.HLS) {
	if len(h.Markers) == playlist.MaxMarkers {
		a.Tracks[0].Warnings.Add("the playlist has too many ad markers; the first ones may be left out")
	}
	times, order := make([]time.Duration, len(h.Markers)), make([]int, len(h.Markers))
	for i, m := range h.Markers {
		n := min(m.Segment, len(a.Segments)-1)
		times[i], order[i] = snapToSegment(a, a.Segments[n].Begins+scte35.MarkerTimes(h, n)[i]), i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(times[i], times[j]) })
	var lastBreak uint32 // its event ID
	var open openBreaks
	for _, i := range order {
		m, s := &h.Markers[i], manifest.Splice{ID: uint32(i + 1), Time: a.DateOf(times[i])}
		switch {
		case m.Section != "":
			s.Section = []byte(m.Section)
		case scte35.HasSectionFor(h.Markers, times, i):
			continue
		case m.IsOut:
			s.Section = scte35.NewInsert(s.ID, true, m.Duration)
		default:
			s.Section = scte35.NewInsert(lastBreak, false, 0)
		}
		c, err := scte35.Parse(s.Section)
		if err != nil {
			a.Tracks[0].Warnings.Add("the playlist has a damaged SCTE-35 marker, which is left out")
		}
		isRepeat := func(o manifest.Splice) bool { return o.Time.Equal(s.Time) && bytes.Equal(o.Section, s.Section) }
		if c.Kind == scte35.Null || slices.ContainsFunc(a.Splices, isRepeat) {
			continue
		}
		if c.Kind == scte35.Out {
			lastBreak = c.EventID
		}
		a.Splices, a.Weight = append(a.Splices, open.split(s)...), a.Weight+int64(len(s.Section))
	}
}

// openBreaks holds the breaks that have no end yet.
type openBreaks struct {
	commands []scte35.Command
	starts   []*manifest.Splice
}

// split returns a copy of a marker for each command in its section, with the ends paired to their starts.
func (o *openBreaks) split(marker manifest.Splice) (all []manifest.Splice) {
	const maxCommands = 16 // playlists repeat the section for each
	commands, _ := scte35.ParseAll(marker.Section)
	for n, c := range commands[:min(len(commands), maxCommands)] {
		s := marker
		s.ID += uint32(n * playlist.MaxMarkers)
		s.Duration, s.IsOut, s.IsIn = c.Duration, c.Kind == scte35.Out, c.Kind == scte35.In
		switch i := c.StartIn(o.commands); {
		case s.IsOut:
			o.commands, o.starts = append(o.commands, c), append(o.starts, &s)
		case s.IsIn && i >= 0:
			s.Out = o.starts[i]
			o.commands, o.starts = slices.Delete(o.commands, i, i+1), slices.Delete(o.starts, i, i+1)
		case c.Type != 0:
			s.IsIn = false // a descriptor without its start ends nothing
		}
		all = append(all, s)
	}
	return all
}

// snapToSegment returns the start of a segment if that is about the given time, and otherwise that time.
func snapToSegment(a *index.Builder, at time.Duration) time.Duration {
	n := sort.Search(len(a.Segments), func(n int) bool { return a.Segments[n].Begins >= at-scte35.MarkerTolerance })
	if n < len(a.Segments) && a.Segments[n].Begins <= at+scte35.MarkerTolerance {
		return a.Segments[n].Begins
	}
	return at
}

// addTSEvents adds the markers that d finds in the segments.
func (r *reader) addTSEvents(a *index.Builder, d *tsfile.Demuxer) {
	tsfile.SetEvents(a, d, func(ctx context.Context, f index.File, n int) ([]mp4.Event, error) {
		p, start, offset, err := r.readTimed(ctx, f, n)
		if err != nil {
			return nil, err
		}
		all, err := d.Frames(start, p.Data)
		if err != nil {
			return nil, err
		}
		return tsfile.EventsOf(all[1:], offset, func(time.Duration) bool { return true }), nil
	})
}

// addMP4Events adds the emsg boxes of the segments, if the first one has any.
func (r *reader) addMP4Events(a *index.Builder) {
	if !r.video.hasEvents {
		return
	}
	a.EventCodecs = []media.Codec{media.ID3, media.SCTE35}
	a.Events = func(ctx context.Context, f index.File, n int) (events []mp4.Event, err error) {
		p, start, offset, err := r.readTimed(ctx, f, n)
		if err != nil {
			return nil, err
		}
		for _, e := range bmff.Events(p.Data, start) {
			events = append(events, mp4.Event{Codec: e.Codec, PTS: e.PTS + offset, Data: e.Data})
		}
		return events, nil
	}
}

// readTimed returns source segment n, its first PTS, and the offset from its timestamps to the asset's timeline.
func (r *reader) readTimed(
	ctx context.Context, f index.File, n int,
) (p *index.FileRange, start, offset time.Duration, err error) {
	m, at := r.video, r.video.segments[n]
	base, err := r.epochBase(ctx, f, at.epoch)
	if err != nil {
		return nil, 0, 0, err
	}
	if p, err = m.fetch(ctx, f, at.Range); err != nil {
		return nil, 0, 0, err
	}
	runs, err := m.demuxers[at.init].Demux(p, base+at.start)
	start = index.FirstPTS(m.tracks, runs)
	if m.isUntimed {
		base = start - at.start
	}
	return p, start, -base, err
}
