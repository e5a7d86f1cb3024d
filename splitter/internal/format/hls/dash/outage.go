package dash

import (
	"slices"
	"time"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// dash.js cannot pass a hole in a SegmentTimeline: it looks for its next segment 10 ms after the last one, and waits
// until that time has left the window. An MPD therefore starts again after an outage, and adds any other hole to the
// segment after it. Both depend only on the two segments around the hole, so that all muxers list them alike.
//
// A segment without samples cannot fill a hole: ffmpeg ends there, and dash.js never completes a seek into it.

const (
	// maxStep is the longest hole that stays. A correction of the clock leaves up to 3 ms.
	maxStep = 5 * time.Millisecond
	// maxFilledHole is the longest hole that a video frame covers. Players skip a longer one, and so do not fall behind.
	maxFilledHole = 500 * time.Millisecond
	// maxShortWindow is the longest window in which no viewer is behind on purpose.
	maxShortWindow = 20 * time.Second
)

// listedSpan is spanOf for the timeline. all has the segment before s, unless that has expired.
func (mux *Muxer) listedSpan(all []hls.Segment, s *hls.Segment, name trackName) (at, duration int64) {
	t, ok := trackOf(s, name)
	if !ok {
		return 0, 0
	}
	at, duration = t.span()
	i := int(s.Number-all[0].Number) - 1
	if duration == 0 || i < 0 || i >= len(all) {
		return at, duration
	}
	from, length := spanOf(&all[i], name)
	hole := at - from - length
	hasHole := length > 0 && hole > codec.Ticks(maxStep, t.ClockRate)
	if !hasHole || formatOf(&all[i]) != formatOf(s) || mux.restartsAt(&all[i], s) {
		return at, duration
	}
	return at - hole, duration + hole
}

// leadOver returns how much of a short hole after the previous segment the first video frame covers, in ticks. With
// B-frames, there may be less room for that in decode time.
//
// If only the video has a hole, as when a ladder continues without a seam, Chromium plays on past it and stalls later.
// dash.js does not recover from that.
func (t *track) leadOver(previous *hls.Segment, hole int64) int64 {
	if t.Kind != media.Video || hole > codec.Ticks(maxFilledHole, t.ClockRate) {
		return 0
	}
	return min(hole, codec.Ticks(startOf(t.segment)-endOf(previous), t.ClockRate))
}

// restartsAt reports whether the MPD drops what precedes s, because of an outage after the previous segment of its run.
// Players have buffered that by then, and return to their usual latency when it ends. If the hole were listed, dash.js
// would first wait for as long as it lasts, and Shaka would stay behind live by that much.
func (mux *Muxer) restartsAt(previous, s *hls.Segment) bool {
	return mux.source.Window() <= maxShortWindow && startOf(s)-endOf(previous) > mux.source.TargetDuration()
}

// skipOutage removes the segments before the last restart from all windows, and reports whether there was one.
func skipOutage(windows []window) bool {
	var resumed time.Duration
	for _, w := range windows {
		for _, run := range split(w.segments) {
			for i := 1; i < len(run); i++ {
				if w.restartsAt(&run[i-1], &run[i]) {
					resumed = max(resumed, startOf(&run[i]))
				}
			}
		}
	}
	for i, w := range windows {
		first := slices.IndexFunc(w.segments, func(s hls.Segment) bool { return endOf(&s) > resumed })
		windows[i].segments = w.segments[max(first, 0):]
	}
	return resumed > 0
}
