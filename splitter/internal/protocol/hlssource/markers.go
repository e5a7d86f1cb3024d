package hlssource

import (
	"time"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/media/scte35"
)

// A marker is an SCTE-35 section, and its time from the start of a segment.
type marker struct {
	section []byte
	at      time.Duration
}

// A markerReader assigns each ad marker of a live playlist to one segment.
type markerReader struct {
	seen    map[markerKey]bool // the listed markers that have had their turn; nil before the first segment
	breakID uint32             // the event ID of the last break
}

// A markerKey identifies a marker across reloads.
type markerKey struct {
	id, section string
	isOut       bool
	sequence    uint64 // for a marker without an ID
}

// take returns the markers up to the end of segment n of h that it has not returned before, and reports whether one was
// damaged.
func (r *markerReader) take(h *playlist.HLS, n int) (due []marker, isDamaged bool) {
	earliest := -holdBack * h.Target // a tag may be added late, and a segment may be skipped
	if r.seen == nil {
		earliest = 0
	}
	times, seen := scte35.MarkerTimes(h, n), map[markerKey]bool{}
	for i, m := range h.Markers {
		key := markerKey{id: m.ID, section: m.Section, isOut: m.IsOut}
		if m.ID == "" {
			key.sequence = h.First() + uint64(m.Segment)
		}
		if times[i] >= h.Segments[n].Length-scte35.MarkerTolerance || seen[key] {
			continue
		}
		seen[key] = true
		if r.seen[key] || times[i] < earliest {
			continue
		}
		section := []byte(m.Section)
		if m.Section == "" {
			if scte35.HasSectionFor(h.Markers, times, i) {
				continue
			}
			section = r.newSection(&m, uint32(key.sequence))
		}
		c, err := scte35.Parse(section)
		if c.Kind == scte35.Out {
			r.breakID = c.EventID
		}
		isDamaged = isDamaged || err != nil
		if c.Kind != scte35.Null {
			due = append(due, marker{section, times[i]})
		}
	}
	r.seen = seen
	return due, isDamaged
}

// newSection returns a section for EXT-X-CUE-OUT or EXT-X-CUE-IN. The event ID of a break is the same at every edge.
func (r *markerReader) newSection(m *playlist.Marker, sequence uint32) []byte {
	if m.IsOut {
		r.breakID = sequence
	}
	return scte35.NewInsert(r.breakID, m.IsOut, m.Duration)
}
