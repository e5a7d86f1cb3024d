package outcome

import (
	"time"
)

// windowDuration is the time that a slidingWindow covers at most. Its oldest fifth expires at once.
const windowDuration = windowBuckets * bucketInterval

const (
	windowBuckets  = 5
	bucketInterval = 5 * time.Second
)

// A slidingWindow holds counts of type T for the last windowDuration. Its zero value is ready for use.
type slidingWindow[T any] struct {
	began   time.Time // the newest bucket
	buckets [windowBuckets]T
}

// current returns the bucket for what happens now.
func (w *slidingWindow[T]) current(now time.Time) *T {
	switch age := now.Sub(w.began); {
	case age >= windowDuration:
		*w = slidingWindow[T]{began: now}
	case age >= bucketInterval:
		n := age / bucketInterval
		copy(w.buckets[n:], w.buckets[:])
		clear(w.buckets[:n])
		w.began = w.began.Add(n * bucketInterval)
	}
	return &w.buckets[0]
}

// all returns the buckets, the newest first.
func (w *slidingWindow[T]) all(now time.Time) []T {
	w.current(now)
	return w.buckets[:]
}
