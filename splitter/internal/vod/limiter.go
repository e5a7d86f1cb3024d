package vod

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
)

const (
	minOpenMemory  = 1 << 20 // bytes reserved for an open that has read nothing yet
	retryHeadroom  = 8 << 20 // bytes reserved for a restarted open, beyond what it is known to need
	parseExpansion = 4       // bytes of memory per byte read: the response, its copies and the decoded tables
	maxQueuedOpens = 128     // per origin
	queueTimeout   = 15 * time.Second
)

var (
	errBusy = &proxy.Refusal{
		Reason: proxy.Overloaded, RetryAfter: 2 * time.Second,
		Err: errors.New("too many VOD files are being opened; a larger -cache.memory allows more"),
	}
	errNeedMemory = errors.New("the open needs a larger reservation")
)

// An assetOpenLimiter bounds the memory of the assets that are being opened. Each origin may use half of it, so one
// that stalls cannot block the others.
//
// The size of an index is unknown until the open is under way, so its reservation grows as it reads. Waiting for more
// memory while holding some could deadlock. Instead the open is abandoned, queues for the larger amount, and starts
// again from the cache.
type assetOpenLimiter struct {
	total       *semaphore.Weighted
	originLimit int64
	origins     map[string]*originOpenQueue // read-only
}

// An originOpenQueue limits the assets that are being opened from one origin at the same time.
type originOpenQueue struct {
	memory  *semaphore.Weighted
	waiting atomic.Int32
}

func newOpenLimiter(limit int64, mounts []*mount) *assetOpenLimiter {
	l := &assetOpenLimiter{
		total: semaphore.NewWeighted(limit), originLimit: limit / 2, origins: map[string]*originOpenQueue{},
	}
	for _, m := range mounts {
		l.origins[m.origin] = &originOpenQueue{memory: semaphore.NewWeighted(l.originLimit)}
	}
	return l
}

// do reserves memory for opening an asset, and calls open. If open fails with errNeedMemory, do retries with a larger
// reservation. It returns errBusy if the origin's queue is full, or does not advance within queueTimeout.
func (l *assetOpenLimiter) do(ctx context.Context, origin string, open func(*memoryReservation) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, queueTimeout, errBusy)
	defer cancel()
	r := &memoryReservation{limiter: l, queue: l.origins[origin]}
	defer r.release()
	for need := int64(minOpenMemory); ; {
		if err := r.wait(ctx, need); err != nil {
			return err
		}
		if err := open(r); !errors.Is(err, errNeedMemory) {
			return err
		}
		need = min(r.used+retryHeadroom, l.originLimit)
		r.release()
	}
}

// A memoryReservation is the memory reserved for one asset while it is being opened. A nil reservation is unlimited.
type memoryReservation struct {
	limiter    *assetOpenLimiter
	queue      *originOpenQueue
	held, used int64
}

// tryAcquire adds n bytes to the reservation if that much memory is free and no other asset is waiting for memory.
func (r *memoryReservation) tryAcquire(n int64) bool {
	if !r.queue.memory.TryAcquire(n) {
		return false
	}
	if !r.limiter.total.TryAcquire(n) {
		r.queue.memory.Release(n)
		return false
	}
	r.held += n
	return true
}

// wait blocks until it can reserve n bytes of memory. The reservation must be empty when it is called.
func (r *memoryReservation) wait(ctx context.Context, n int64) error {
	if r.tryAcquire(n) {
		return nil
	}
	defer r.queue.waiting.Add(-1)
	if r.queue.waiting.Add(1) > maxQueuedOpens {
		return errBusy
	}
	if r.queue.memory.Acquire(ctx, n) != nil {
		return context.Cause(ctx)
	}
	if r.limiter.total.Acquire(ctx, n) != nil {
		r.queue.memory.Release(n)
		return context.Cause(ctx)
	}
	r.held = n
	return nil
}

func (r *memoryReservation) release() {
	r.limiter.total.Release(r.held)
	r.queue.memory.Release(r.held)
	r.held, r.used = 0, 0
}

// charge grows the reservation to cover n more bytes read from a source file, or returns errNeedMemory. A reservation
// never exceeds the per-origin memory limit. An asset that needs more can still be opened, but no other asset of its
// origin can be opened meanwhile.
func (r *memoryReservation) charge(n int64) error {
	if r == nil {
		return nil
	}
	r.used = min(r.used+n*parseExpansion, r.limiter.originLimit)
	if r.used > r.held && !r.tryAcquire(r.used-r.held) {
		return errNeedMemory
	}
	return nil
}

// memoryAccountingReader charges a response body of unknown length to a reservation as it is read.
type memoryAccountingReader struct {
	io.Reader
	memory *memoryReservation
}

// Read implements io.Reader.
func (r memoryAccountingReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err := r.memory.charge(int64(n)); err != nil {
		return n, err
	}
	return n, err
}
