package flow

import (
	"slices"
	"time"
)

// enoughPast is how much there is to be before the newest key frame, in one complete group at least: players of HLS
// do badly with less to begin with.
const videoHistory = 3 * time.Second

// enoughSound is how much is kept where there is only sound, for outputs whose viewers begin with some of it.
const audioHistory = 8 * time.Second

// A mark is where a key frame begins, and when it came. Where there is only sound there is one every second.
type historyMark struct {
	cursor
	at time.Time
}

// remember keeps the present group when another one begins, and no more before it than is enough.
func (r *ring) archiveGOP(now time.Time) {
	if r.gop.s == nil {
		return
	}
	r.history = append(r.history, historyMark{r.gop, r.gopTime})
	for len(r.history) > 1 && now.Sub(r.history[1].at) >= videoHistory {
		r.history = slices.Delete(r.history, 0, 1)
	}
}

// keepOlder returns how many bytes are kept before the present group. It gives them up if that is too much, and before
// any flow has to give up its present group.
func (r *ring) updateHistory(head cursor) int64 {
	if len(r.history) == 0 {
		return 0
	}
	first := r.history[0].cursor
	if size := head.offset() - first.offset(); size > 2*maxGOPBytes || !r.budget.canAfford(r, size) {
		r.dropHistory()
		return 0
	}
	if old := r.historyStart.Load(); old == nil || *old != first {
		r.historyStart.Store(&first)
	}
	return r.gop.offset() - first.offset()
}

func (r *ring) dropHistory() {
	r.history = nil
	r.historyStart.Store(nil)
}

// keepSound keeps some of the past of a flow that has only sound. Between before and head is what was published just now.
func (r *ring) updateAudioHistory(before, head cursor, now time.Time) {
	if n := len(r.history); n == 0 || now.Sub(r.history[n-1].at) >= time.Second {
		r.history = append(r.history, historyMark{before, now})
	}
	for len(r.history) > 1 && now.Sub(r.history[1].at) >= audioHistory {
		r.history = slices.Delete(r.history, 0, 1)
	}
	first := r.history[0].cursor
	if size := head.offset() - first.offset(); size > maxGOPBytes || !r.budget.reserve(r, size) {
		r.dropCache()
	} else if old := r.historyStart.Load(); old == nil || *old != first {
		r.historyStart.Store(&first)
	}
}
