package tcp

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Most of the cost of a stream with few viewers is waking a thread and a goroutine for each of its packets. With many
// streams, it is cheaper to wake once per interval, and to handle them all on one stack that stays in the CPU's cache.
const (
	// batchInterval is the time between two rounds of polls.
	batchInterval = 8 * time.Millisecond
	// minBatchClients is the default number of served readers from which reads are batched.
	minBatchClients = 16
	// pollsPerGoroutine is how many readers of a round share a goroutine. They take most of the interval.
	pollsPerGoroutine = 64
)

// batches serves all BatchReaders of the process.
var batches readBatcher

// A readBatcher polls the readers that are due once per batchInterval. If a poll blocks, the next round takes over the
// remaining ones. Its timer runs only while it has readers.
type readBatcher struct {
	readers   atomic.Int32 // in Serve
	threshold atomic.Int64 // replaces minBatchClients, unless it is 0

	mu      sync.Mutex
	waiting []waitingReader
	due     []*BatchReader
	timer   *time.Timer // nil while no round is scheduled
}

// A waitingReader holds the due time itself, so that skipping it costs no cache miss.
type waitingReader struct {
	*BatchReader
	due time.Time
}

// SetBatchThreshold sets how many BatchReaders the process must serve for their reads to be batched. 0 means never.
func SetBatchThreshold(readers int) { batches.setThreshold(readers) }

func (b *readBatcher) setThreshold(readers int) {
	b.threshold.Store(cmp.Or(int64(readers), math.MaxInt64))
}

func (b *readBatcher) isCrowded() bool {
	return int64(b.readers.Load()) >= cmp.Or(b.threshold.Load(), minBatchClients)
}

// add schedules one poll of r, in the first round from a time on.
func (b *readBatcher) add(r *BatchReader, due time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = append(b.waiting, waitingReader{r, due})
	if b.timer == nil {
		b.timer = time.AfterFunc(batchInterval, b.runRound)
	}
}

func (b *readBatcher) runRound() {
	for range b.collect(time.Now()) / pollsPerGoroutine {
		go b.poll()
	}
	b.poll()
}

// collect queues the readers that are due, and returns the length of the queue. It schedules the next round.
func (b *readBatcher) collect(now time.Time) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(r waitingReader) bool {
		isDue := !now.Before(r.due)
		if isDue {
			b.due = append(b.due, r.BatchReader)
		}
		return isDue
	})
	if len(b.waiting)+len(b.due) == 0 {
		b.timer = nil
	} else {
		b.timer.Reset(batchInterval)
	}
	return len(b.due)
}

// poll polls readers until the queue is empty.
func (b *readBatcher) poll() {
	for r := b.next(); r != nil; r = b.next() {
		r.poll()
	}
}

func (b *readBatcher) next() *BatchReader {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.due) == 0 {
		return nil
	}
	r := b.due[0]
	b.due[0], b.due = nil, b.due[1:]
	return r
}
