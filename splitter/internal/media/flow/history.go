package flow

import (
	"slices"
	"time"
)

// videoHistory is how much media a flow keeps before its newest keyframe. It always keeps at least one whole GOP. HLS
// players start badly with less.
const videoHistory = 3 * time.Second

// segmentHistory is the least that a flow keeps at the end of a GOP. With short GOPs, that is two whole HLS segments
// and the open one.
const segmentHistory = 5500 * time.Millisecond

// shortVideoHistory replaces videoHistory while the flows of a pool together hold much memory. It is one HLS segment.
// Most of so many streams never get an HLS viewer.
const shortVideoHistory = 1950 * time.Millisecond

// shortHistoryMargin is how long before the end of a segment the one before it stops helping a new HLS viewer, whose
// playlist then waits for the open segment anyway (hls.Options.ShortStart). Dropping it saves a fifth of the cache.
const shortHistoryMargin = 600 * time.Millisecond

// maxHistoryBytes bounds the history together with the current GOP.
const maxHistoryBytes = 2 * maxGOPBytes

// audioHistory is how much of an audio-only stream is kept, for the initial burst of radio listeners.
const audioHistory = 8 * time.Second

// A keyframePosition is the ring position and arrival time of a keyframe. An audio-only stream has one per second.
type keyframePosition struct {
	ringCursor
	at time.Time
}

// archiveGOP runs when a new GOP starts. It adds the finished GOP to the list of older GOPs, and trims that list to the
// duration videoHistory or shortVideoHistory.
func (r *packetRing) archiveGOP(now time.Time) {
	r.budget.setIdle(r, r.currentIdleShare())
	if r.gop.s == nil {
		return
	}
	mayWait := r.mayDelayFirstViewer(now)
	if mayWait && r.budget.isCrowdedByIdle() {
		r.dropHistory()
		r.isHistoryShort.Store(true)
		return
	}
	r.history = append(r.history, keyframePosition{r.gop, r.gopTime})
	keep := max(videoHistory, segmentHistory-now.Sub(r.gopTime))
	r.isCrowded = r.budget.isCrowded()
	if r.isCrowded || mayWait {
		keep = shortVideoHistory
	}
	for len(r.history) > 1 && now.Sub(r.history[1].at) >= keep {
		r.history = slices.Delete(r.history, 0, 1)
	}
	isRegrowing := r.isHistoryShort.Load() && now.Sub(r.history[0].at) < keep
	r.isHistoryShort.Store(r.isCrowded || isRegrowing)
}

// mayDelayFirstViewer reports, at the end of a GOP, whether r is one of many idle streams, and each GOP makes a
// segment. It then keeps one GOP less, which delays its first HLS viewer by at most that.
func (r *packetRing) mayDelayFirstViewer(now time.Time) bool {
	return r.idle.gops > 0 && r.budget.hasManyIdle() && now.Sub(r.gopTime) >= shortVideoHistory
}

// currentIdleShare returns the share of r at a keyframe.
func (r *packetRing) currentIdleShare() idleShare {
	switch {
	case r.hasReceivers == nil || r.hasReceivers():
		return idleShare{}
	case r.gop.s == nil:
		return idleShare{rings: 1}
	}
	return idleShare{rings: 1, gops: 1, bytes: r.writePosition().offset() - r.gopOffset}
}

// HasShortHistory reports whether the flow keeps less than usual before its newest keyframe, to save memory.
func (f *Flow) HasShortHistory() bool { return f.ring.isHistoryShort.Load() }

// updateHistory updates the position at which readers find the history, the GOPs kept before the current one, and
// returns its size in bytes. A history that is too large loses its oldest GOPs. If memory is low, it is dropped, so
// that flows can keep their current GOP.
func (r *packetRing) updateHistory(head ringCursor, now time.Time) int64 {
	r.historyTTL = maxGOPAge
	if len(r.history) == 0 {
		return 0
	}
	for len(r.history) > 1 && head.offset()-r.history[0].offset() > maxHistoryBytes {
		r.history, r.hasMoved = slices.Delete(r.history, 0, 1), true
		r.isHistoryShort.Store(true)
	}
	first, length := r.history[0].ringCursor, r.gopTime.Sub(r.history[0].at)
	isSegment := r.isCrowded && length >= shortVideoHistory && length < videoHistory
	if isSegment {
		r.historyTTL = length - shortHistoryMargin
	}
	isSpent := now.Sub(r.gopTime) > r.historyTTL
	if size := head.offset() - first.offset(); isSpent || size > maxHistoryBytes || !r.budget.canAfford(r, size) {
		r.dropHistory()
		return 0
	}
	if old := r.historyStart.Load(); old == nil || *old != first {
		r.historyStart.Store(new(first))
	}
	return r.gop.offset() - first.offset()
}

func (r *packetRing) dropHistory() {
	r.history, r.hasMoved = nil, true
	r.historyStart.Store(nil)
}

// updateAudioHistory keeps the last few seconds of an audio-only flow available for new listeners. The packets just
// published lie between the cursors before and head.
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
		r.historyStart.Store(new(first))
	}
}

// lostHistoryTTL is how long the history outlasts the loss of a source. HLS players reload their playlist sooner.
const lostHistoryTTL = 3 * time.Second

// A lostHistory is what a flow has had of a source that it has lost.
type lostHistory struct {
	start Reader
	end   time.Duration // the PTS of the last frame
	skew  time.Duration // the ClockSkew then
}

func (f *Flow) keepLostHistory() {
	h := &lostHistory{start: f.NewHistoryReader(), skew: f.ClockSkew(time.Now())}
	h.end, _ = f.LiveEdge()
	if f.lostHistory.CompareAndSwap(nil, h) {
		time.AfterFunc(lostHistoryTTL, func() { f.lostHistory.CompareAndSwap(h, nil) })
	}
}

// ClockSkewAt is ClockSkew for the frame with a PTS, which may be from a source that has just been lost. The first
// burst of the next source changes the skew.
func (f *Flow) ClockSkewAt(pts time.Duration) time.Duration {
	if lost := f.lostHistory.Load(); lost != nil && pts <= lost.end {
		return lost.skew
	}
	return f.ClockSkew(time.Now())
}

// NewReaderAcrossLoss is NewHistoryReader, but it includes the history of a source that has just been lost. That source
// may be the edge in whose place this one now packages the stream.
func (f *Flow) NewReaderAcrossLoss() Reader {
	r := f.NewHistoryReader() // first, so that its lease follows that of lostHistory without a break
	if lost := f.lostHistory.Load(); lost != nil && !lost.start.waiting {
		r.at, r.waiting = lost.start.at, false
	}
	return r
}
