package asset

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"
	"time"

	"weir/proxy/playlist"
	"weir/splitter/internal/format/bmff"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/media"
	"weir/splitter/internal/format/scte35"
	"weir/splitter/mp4"
	"weir/splitter/mpegts"
)

// The ad markers of an HLS playlist are known when it is opened, and become Asset.Splices. To list those in the media,
// all of it would have to be read. They stay in their segment instead, as emsg boxes, and so do ID3 tags.

// StartDate is the date of an asset's start, for HLS date ranges. It is not the Unix epoch, which hls.js ignores.
var StartDate = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// DateOf returns the date of a time on the asset's timeline.
func (a *Asset) DateOf(at time.Duration) time.Time {
	return StartDate.Add(at - a.Segments[0].Begins).Round(time.Millisecond)
}

// addSplices sets Splices from the markers in the asset's media playlist.
func (a *Asset) addSplices(h *playlist.HLS) {
	if len(h.Markers) == playlist.MaxMarkers {
		a.tracks[0].warnings.add("the playlist has too many ad markers; the first ones may be left out")
	}
	times, order := make([]time.Duration, len(h.Markers)), make([]int, len(h.Markers))
	for i, m := range h.Markers {
		n := min(m.Segment, len(a.Segments)-1)
		times[i], order[i] = a.snapToSegment(a.Segments[n].Begins+scte35.MarkerTimes(h, n)[i]), i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(times[i], times[j]) })
	var lastBreak uint32 // its event ID
	openBreaks := map[uint32]*manifest.Splice{}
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
			a.tracks[0].warnings.add("the playlist has a damaged SCTE-35 marker, which is left out")
		}
		isRepeat := func(o manifest.Splice) bool { return o.Time.Equal(s.Time) && bytes.Equal(o.Section, s.Section) }
		if c.Kind == scte35.Null || slices.ContainsFunc(a.Splices, isRepeat) {
			continue
		}
		s.Duration, s.IsOut, s.IsIn = c.Duration, c.Kind == scte35.Out, c.Kind == scte35.In
		if s.IsOut {
			lastBreak, openBreaks[c.EventID] = c.EventID, &s
		} else if s.IsIn {
			if openBreaks[c.EventID] == nil {
				c.EventID = lastBreak
			}
			s.Out, openBreaks[c.EventID] = openBreaks[c.EventID], nil
		}
		a.Splices, a.Weight = append(a.Splices, s), a.Weight+int64(len(s.Section))
	}
}

// snapToSegment returns the start of a segment if that is about the given time, and otherwise that time.
func (a *Asset) snapToSegment(at time.Duration) time.Duration {
	n := sort.Search(len(a.Segments), func(n int) bool { return a.Segments[n].Begins >= at-scte35.MarkerTolerance })
	if n < len(a.Segments) && a.Segments[n].Begins <= at+scte35.MarkerTolerance {
		return a.Segments[n].Begins
	}
	return at
}

// An eventReader returns the ID3 tags and SCTE-35 sections in segment n, on the asset's timeline.
type eventReader func(ctx context.Context, f File, n int) ([]mp4.Event, error)

// HasEvents reports whether EventBoxes may return any.
func (a *Asset) HasEvents() bool { return len(a.eventCodecs) > 0 }

// HasEventsOf is HasEvents for ID3 or SCTE-35 alone.
func (a *Asset) HasEventsOf(c media.Codec) bool { return slices.Contains(a.eventCodecs, c) }

// maxEvents bounds the emsg boxes of a segment.
const maxEvents = 1024

// EventBoxes returns the emsg boxes for the start of segment n, with shift added to their times.
func (a *Asset) EventBoxes(ctx context.Context, f File, n int, shift time.Duration) (boxes [][]byte, err error) {
	if !a.HasEvents() || n >= len(a.Segments) {
		return nil, ErrNotFound
	}
	events, err := a.events(ctx, f, n)
	if damageOf(err) != "" { // the video may be playable
		a.tracks[0].warnings.add("some markers are left out: " + err.Error())
		return nil, nil
	}
	if len(events) > maxEvents {
		a.tracks[0].warnings.add("a segment has too many markers; the last ones are left out")
	}
	sections := map[string]bool{} // encoders repeat them
	for _, e := range events[:min(len(events), maxEvents)] {
		if e.Codec == media.SCTE35 {
			if sections[string(e.Data)] {
				continue
			}
			sections[string(e.Data)] = true
		}
		e.PTS = max(e.PTS, 0)
		boxes = append(boxes, e.Box(shift))
	}
	if len(sections) > 0 && a.Splices == nil {
		a.tracks[0].warnings.add("the SCTE-35 in the media is only in emsg boxes, and not in playlists or the MPD")
	}
	return boxes, err
}

// setTSEvents makes read the source of the events, if d has streams of markers after its first.
func (a *Asset) setTSEvents(d *tsDemuxer, read eventReader) {
	for _, x := range d.streams[1:] {
		a.eventCodecs, a.events = append(a.eventCodecs, x.Codec), read
	}
}

// eventsOf returns the frames of the streams that isWanted accepts by their DTS, with shift added to their times.
func eventsOf(all []mpegts.Stream, shift time.Duration, isWanted func(time.Duration) bool) []mp4.Event {
	var events []mp4.Event
	for _, s := range all {
		for _, x := range s.Frames {
			if isWanted(x.DTS) {
				events = append(events, mp4.Event{Codec: s.Codec, PTS: roundDown(&s, x.PTS) + shift, Data: x.Data})
			}
		}
	}
	return events
}

// addEvents adds the markers of d, which demultiplexes the same file as r.
func (r *tsSegmentReader) addEvents(a *Asset, d *tsDemuxer) {
	other := *r
	other.tsDemuxer = d
	a.setTSEvents(d, func(ctx context.Context, f File, n int) ([]mp4.Event, error) {
		s := a.Segments[n]
		all, err := other.readAround(ctx, f, s.Begins, s.End())
		if err != nil {
			return nil, err
		}
		return eventsOf(all[1:], 0, func(at time.Duration) bool {
			return (at >= s.Begins || n == 0) && (at < s.End() || n == r.count-1)
		}), nil
	})
}

// addTSEvents adds the markers that d finds in the segments.
func (r *hlsSegmentReader) addTSEvents(a *Asset, d *tsDemuxer) {
	a.setTSEvents(d, func(ctx context.Context, f File, n int) ([]mp4.Event, error) {
		p, start, offset, err := r.readTimed(ctx, f, n)
		if err != nil {
			return nil, err
		}
		all, err := d.frames(start, p.data)
		if err != nil {
			return nil, err
		}
		return eventsOf(all[1:], offset, func(time.Duration) bool { return true }), nil
	})
}

// addMP4Events adds the emsg boxes of the segments, if the first one has any.
func (r *hlsSegmentReader) addMP4Events(a *Asset) {
	if !r.video.hasEvents {
		return
	}
	a.eventCodecs = []media.Codec{media.ID3, media.SCTE35}
	a.events = func(ctx context.Context, f File, n int) (events []mp4.Event, err error) {
		p, start, offset, err := r.readTimed(ctx, f, n)
		if err != nil {
			return nil, err
		}
		for _, e := range bmff.Events(p.data, start) {
			events = append(events, mp4.Event{Codec: e.Codec, PTS: e.PTS + offset, Data: e.Data})
		}
		return events, nil
	}
}

// readTimed returns source segment n, its first PTS, and the offset from its timestamps to the asset's timeline.
func (r *hlsSegmentReader) readTimed(
	ctx context.Context, f File, n int,
) (p *fileRange, start, offset time.Duration, err error) {
	m, at := r.video, r.video.segments[n]
	base, err := r.epochBase(ctx, f, at.epoch)
	if err != nil {
		return nil, 0, 0, err
	}
	if p, err = m.fetch(ctx, f, at.Range); err != nil {
		return nil, 0, 0, err
	}
	runs, err := m.demuxers[at.init].demux(p, base+at.start)
	start = firstPTS(m.tracks, runs)
	if m.isUntimed {
		base = start - at.start
	}
	return p, start, -base, err
}
