package scte35

import (
	"slices"
	"time"

	"weir/proxy/format/playlist"
)

// MarkerTolerance is how far a date may be from a segment's start, and still mean it. Dates and durations are rounded.
const MarkerTolerance = 20 * time.Millisecond

// HasSectionFor reports whether another tag has the section for EXT-X-CUE-OUT or EXT-X-CUE-IN at index i.
func HasSectionFor(all []playlist.Marker, times []time.Duration, i int) bool {
	want := In
	if all[i].IsOut {
		want = Out
	}
	for j, m := range all {
		if (times[j] - times[i]).Abs() < time.Second {
			commands, _ := ParseAll([]byte(m.Section))
			if slices.ContainsFunc(commands, func(c Command) bool { return c.Kind == want }) {
				return true
			}
		}
	}
	return false
}

// MarkerTimes returns the time of each marker from the start of segment n. Without dates, the tag's position counts.
func MarkerTimes(h *playlist.HLS, n int) (times []time.Duration) {
	if len(h.Markers) == 0 {
		return nil
	}
	starts := make([]time.Duration, len(h.Segments)+1)
	for i, s := range h.Segments {
		starts[i+1] = starts[i] + s.Length
	}
	var date time.Time // of segment n, by the nearest date before it, or else the first one after it
	for i, s := range h.Segments {
		if !s.Time.IsZero() && (i <= n || date.IsZero()) {
			date = s.Time.Add(starts[n] - starts[i])
		}
	}
	for _, m := range h.Markers {
		at := starts[m.Segment] - starts[n]
		if !m.Date.IsZero() && !date.IsZero() {
			at = m.Date.Sub(date)
		}
		if at.Abs() <= MarkerTolerance {
			at = 0
		}
		times = append(times, at)
	}
	return times
}
