package flow

import (
	"slices"
	"time"
)

// videoHistory is how much media a flow keeps before its newest keyframe. It always keeps at least one whole GOP. HLS
// players start badly with less.
const videoHistory = 3 * time.Second

// audioHistory is how much of an audio-only stream is kept, for the initial burst of radio listeners.
const audioHistory = 8 * time.Second

// A keyframePosition is the ring position and arrival time of a keyframe. An audio-only stream has one per second.
type keyframePosition struct {
	ringCursor
	at time.Time
}

// archiveGOP moves the current GOP into the history when a new one starts, and trims the history to videoHistory.
func (r *packetRing) archiveGOP(now time.Time) {
	if r.gop.s == nil {
		return
	}
	r.history = append(r.history, keyframePosition{r.gop, r.gopTime})
	for len(r.history) > 1 && now.Sub(r.history[1].at) >= videoHistory {
		r.history = slices.Delete(r.history, 0, 1)
	}
}

// updateHistory publishes the start of the history, the media before the current GOP, and returns its size in bytes. It
// drops the history if that is too large or the memory budget is low, so that no flow has to drop its current GOP
// first.
func (r *packetRing) updateHistory(head ringCursor) int64 {
	if len(r.history) == 0 {
		return 0
	}
	first := r.history[0].ringCursor
	if size := head.offset() - first.offset(); size > 2*maxGOPBytes || !r.budget.canAfford(r, size) {
		r.dropHistory()
		return 0
	}
	if old := r.historyStart.Load(); old == nil || *old != first {
		r.historyStart.Store(&first)
	}
	return r.gop.offset() - first.offset()
}

func (r *packetRing) dropHistory() {
	r.history = nil
	r.historyStart.Store(nil)
}

// updateAudioHistory maintains the history of an audio-only flow. The burst just published lies between before and
// head.
func (r *packetRing) updateAudioHistory(before, head ringCursor, now time.Time) {
	if n := len(r.history); n == 0 || now.Sub(r.history[n-1].at) >= time.Second {
		r.history = append(r.history, keyframePosition{before, now})
	}
	for len(r.history) > 1 && now.Sub(r.history[1].at) >= audioHistory {
		r.history = slices.Delete(r.history, 0, 1)
	}
	first := r.history[0].ringCursor
	if size := head.offset() - first.offset(); size > maxGOPBytes || !r.budget.reserve(r, size) {
		r.dropCache()
	} else if old := r.historyStart.Load(); old == nil || *old != first {
		r.historyStart.Store(&first)
	}
}
