package backlog

// This file provides a singly linked list that one goroutine appends to while others read it. Each reader holds its
// own position, and can wait there for the next item.
//
//	item ──► item ──► item ──► …
//	  └ a reader        └ another reader
//
// Items embed a Link. An item keeps all later items alive, and the garbage collector frees those that every reader has
// passed. The writer can bypass items with Relink.

import (
	"context"
	"sync/atomic"

	"weir/proxy"
)

// A Link points from one item to the next. Create it with NewLink.
type Link[T any] struct {
	next atomic.Pointer[T]
	done atomic.Pointer[chan struct{}] // made by the first reader that waits; ended once next is set or the list ends
}

// ended stands for a channel that has been closed.
var ended = new(chan struct{})

// NewLink returns a link that has no next item yet.
func NewLink[T any]() Link[T] { return Link[T]{} }

// Next waits for the next item. It returns nil if the list ends here or ctx is done.
func (l *Link[T]) Next(ctx context.Context) *T {
	if l.done.Load() == nil {
		l.done.CompareAndSwap(nil, new(make(chan struct{})))
	}
	if done := l.done.Load(); done != ended {
		proxy.Wait(ctx, *done)
	}
	return l.After()
}

// After returns the next item without waiting, or nil if there is none yet.
func (l *Link[T]) After() *T { return l.next.Load() }

// Over reports whether the list has ended at this item.
func (l *Link[T]) Over() bool { return l.done.Load() == ended && l.After() == nil }

// Add sets the next item and wakes the waiting readers. Call either Add or End, once.
func (l *Link[T]) Add(next *T) {
	l.next.Store(next)
	l.End()
}

// Relink replaces the next item, which Add has set, with a later one.
func (l *Link[T]) Relink(next *T) { l.next.Store(next) }

// End ends the list at this item and wakes the waiting readers.
func (l *Link[T]) End() {
	if done := l.done.Swap(ended); done != nil {
		close(*done)
	}
}
