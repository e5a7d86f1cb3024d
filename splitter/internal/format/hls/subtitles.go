package hls

import (
	"context"
	"slices"
	"time"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// Subtitle segments are not stored. Each is written on request from the cues that overlap it.

const (
	// maxCueBytes bounds the cues of all tracks. Beyond it, the oldest are dropped.
	maxCueBytes = 2 << 20
	// eventOverhead is the memory that an mp4.Event takes besides its data.
	eventOverhead = 100
	// maxOpenCue ends a cue without a duration whose successor was lost.
	maxOpenCue = 20 * time.Second

	// Teletext arrives after the video of its time, so the response for a subtitle segment waits until the video is
	// this far beyond its end. Players are further behind. Those that load parts are not, so parts wait less.
	segmentCueDelay = time.Second
	partCueDelay    = 250 * time.Millisecond
)

// A cueList holds the cues of all subtitle tracks, in the order of their arrival. Snapshots share its elements.
type cueList struct {
	cues []mp4.Event
	size int
}

func (l *cueList) add(e mp4.Event) {
	isRepeated := func(o mp4.Event) bool { return o.Key == e.Key && o.PTS == e.PTS && string(o.Data) == string(e.Data) }
	if slices.ContainsFunc(l.cues[max(0, len(l.cues)-maxRepeatedCues):], isRepeated) {
		return
	}
	l.cues, l.size = append(l.cues, e), l.size+len(e.Data)+eventOverhead
	for l.size > maxCueBytes {
		l.dropFirst()
	}
}

// maxRepeatedCues is how many cues a source may repeat after a reconnect, without their being shown twice.
const maxRepeatedCues = 64

func (l *cueList) dropFirst() { l.cues, l.size = l.cues[1:], l.size-len(l.cues[0].Data)-eventOverhead }

// prune drops the first cues if they end before the given time.
func (l *cueList) prune(before time.Duration) {
	for len(l.cues) > 0 && l.cues[0].PTS+max(l.cues[0].Duration, maxOpenCue) < before {
		l.dropFirst()
	}
}

// between returns a track's cues for the span [from, to). Those without a duration are cut to the span, because their
// end may be unknown, and a repeated cue must not change. isTimed reports that the track's cues have durations.
func (l *cueList) between(key string, from, to time.Duration) (some []media.Cue, isTimed bool) {
	next := to // the start of the following cue
	for _, e := range slices.Backward(l.cues) {
		if e.Key != key {
			continue
		}
		c := media.CueOf(&media.Frame{PTS: e.PTS, Duration: e.Duration, Data: e.Data})
		if e.Duration == 0 {
			c.Start, c.End = max(c.Start, from), min(next, e.PTS+maxOpenCue)
		}
		next, isTimed = min(next, e.PTS), e.Duration > 0
		if c.Text != "" && max(c.Start, from) < min(c.End, to) {
			some = append(some, c)
		}
	}
	slices.Reverse(some)
	return some, isTimed
}

// awaitCues returns a track's cues for a span, once late ones have had the given time to arrive.
func (m *Muxer) awaitCues(ctx context.Context, key string, from, to, delay time.Duration) []media.Cue {
	s := m.current.Load()
	some, isTimed := s.cues.between(key, from, to)
	if isTimed {
		return some
	}
	s, err := m.wait(ctx, 2*delay+m.continuity.Part, func(s *playlistSnapshot) bool {
		return s.open().start+s.open().duration >= to+delay
	})
	if err == nil { // otherwise the source has paused or ended
		some, _ = s.cues.between(key, from, to)
	}
	return some
}
