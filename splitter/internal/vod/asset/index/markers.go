package index

import (
	"context"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// The ad markers of an HLS playlist are known when it is opened, and become Asset.Splices. To list those in the media,
// all of it would have to be read. They stay in their segment instead, as emsg boxes, and so do ID3 tags.

// StartDate is the date of an asset's start, for HLS date ranges. It is not the Unix epoch, which hls.js ignores.
var StartDate = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// DateOf returns the date of a time on the asset's timeline.
func (a *Asset) DateOf(at time.Duration) time.Time {
	return StartDate.Add(at - a.Segments[0].Begins).Round(time.Millisecond)
}

// An EventReader returns the ID3 tags and SCTE-35 sections in segment n, on the asset's timeline.
type EventReader func(ctx context.Context, f File, n int) ([]mp4.Event, error)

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
	if DamageOf(err) != "" { // the video may be playable
		a.tracks[0].Warnings.Add("some markers are left out: " + err.Error())
		return nil, nil
	}
	if len(events) > maxEvents {
		a.tracks[0].Warnings.Add("a segment has too many markers; the last ones are left out")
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
		a.tracks[0].Warnings.Add("the SCTE-35 in the media is only in emsg boxes, and not in playlists or the MPD")
	}
	return boxes, err
}
