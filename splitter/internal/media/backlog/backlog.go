// Package backlog decides where the viewers of a progressive stream start, and where slow ones skip to. The stream
// is a list of [Link] items, in which a viewer's position keeps later items in memory, up to MaxRetained.
package backlog

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"
)

const (
	// MaxGOPBytes bounds the cached GOP that a new viewer receives on joining. If the current GOP is larger, new
	// viewers wait for the next keyframe.
	MaxGOPBytes = 8 << 20
	// maxGOPDuration bounds the duration of the cached GOP that a new viewer receives on joining.
	maxGOPDuration = 10 * time.Second
	// maxLag is how far a viewer may fall behind before it skips to a newer keyframe. It is longer than most GOPs, so
	// that a viewer does not count as slow because it started at an old keyframe.
	maxLag = 5 * time.Second
	// maxLagBytes is how far a viewer may fall behind whatever the timestamps say. Beyond it, the viewer skips to a
	// newer keyframe, or to the live edge if there is none.
	maxLagBytes = 2 * MaxGOPBytes
)

// A LiveEdgeTracker holds the newest item of a stream and its newest start point, which is the item at which a new
// viewer can begin. One goroutine calls Add; the other methods are safe for concurrent use.
type LiveEdgeTracker[T any] struct {
	position func(*T) (offset int64, at time.Duration)
	relink   func(old, next *T)
	newest   atomic.Pointer[T]
	start    atomic.Pointer[T] // nil if there is no recent keyframe
	trimmer  Trimmer[T]
}

// New returns a tracker for the list that follows the empty item head. position returns the number of bytes before
// an item, and its media time. relink is the Relink method of the item's link.
func New[T any](head *T, position func(*T) (int64, time.Duration), relink func(old, next *T)) *LiveEdgeTracker[T] {
	t := &LiveEdgeTracker[T]{position: position, relink: relink}
	t.newest.Store(head)
	return t
}

// Newest returns the item that was added last.
func (t *LiveEdgeTracker[T]) Newest() *T { return t.newest.Load() }

// Add records the stream's newest item. A non-nil start becomes the item at which new viewers begin. Call Add before
// linking the item into the list, because linking wakes the viewers that wait in Start.
func (t *LiveEdgeTracker[T]) Add(item, start *T) {
	t.newest.Store(item)
	if start != nil {
		t.start.Store(start)
	} else if old := t.start.Load(); old != nil {
		if bytes, d := t.distance(old, item); bytes > MaxGOPBytes || d > maxGOPDuration {
			t.start.Store(nil)
		}
	}
	offset, _ := t.position(item)
	t.trimmer.Add(item, offset, func(old *T) { t.relink(old, cmp.Or(t.start.Load(), item)) })
}

// Start returns the newest item at which a new viewer can begin. If there is none, it calls next to wait for more
// items, and returns nil if next returns nil.
func (t *LiveEdgeTracker[T]) Start(ctx context.Context, next func(*T, context.Context) *T) *T {
	for item := t.newest.Load(); item != nil; item = next(item, ctx) {
		if start := t.start.Load(); start != nil {
			return start
		}
	}
	return nil
}

// Skip returns the item to send to a viewer that has reached item. That is item itself, unless the viewer is so far
// behind that it must skip ahead.
func (t *LiveEdgeTracker[T]) Skip(item *T) *T {
	start, newest := t.start.Load(), t.newest.Load()
	bytes, lag := t.distance(item, newest)
	if start != nil && (bytes > maxLagBytes || lag >= maxLag) {
		if ahead, _ := t.distance(item, start); ahead > 0 {
			return start
		}
	}
	if bytes > maxLagBytes {
		return newest
	}
	return item
}

func (t *LiveEdgeTracker[T]) distance(from, to *T) (bytes int64, d time.Duration) {
	fromOffset, fromTime := t.position(from)
	toOffset, toTime := t.position(to)
	return toOffset - fromOffset, toTime - fromTime
}
