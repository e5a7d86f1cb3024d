package store

import (
	"errors"
	"sync"
	"sync/atomic"
)

const (
	backlogLen   = 1 << 16 // postponed chunks
	backlogTries = 16      // attempts per chunk; a failing disk is retried about once a minute
)

// errTooSlow reports a chunk that was dropped from the backlog without being written.
var errTooSlow = errors.New("the disk cannot keep up with fills; some chunks were not written")

// A writeRetryBacklog lists the chunks that the write queue has rejected. They are retried later if they are still in
// RAM; the backlog does not pin them.
type writeRetryBacklog struct {
	writing   atomic.Bool
	postponed atomic.Uint64 // total number of postponements
	unwritten atomic.Int64  // complete chunks that are queued or postponed
	mu        sync.Mutex
	queue     []writeBacklogEntry // oldest first
}

// A writeBacklogEntry refers to a chunk in the write backlog.
type writeBacklogEntry struct {
	o     ChunkOwner
	n     int
	tries int
}

func (b *writeRetryBacklog) add(l writeBacklogEntry) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) >= backlogLen || l.tries > backlogTries {
		return false
	}
	b.queue = append(b.queue, l)
	return true
}

func (b *writeRetryBacklog) take() (l writeBacklogEntry, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		return l, false
	}
	l, b.queue[0] = b.queue[0], writeBacklogEntry{}
	b.queue = b.queue[1:]
	return l, true
}

// Write queues a complete chunk for writing, or postpones it if the disk is busy. It takes over the caller's pin on c.
func (d *Disk) Write(o ChunkOwner, n int, c *Chunk) { d.tryWrite(writeBacklogEntry{o: o, n: n}, c) }

func (d *Disk) tryWrite(l writeBacklogEntry, c *Chunk) {
	d.put(chunkWriteRequest{l.o.Record(), l.n, c.Bytes()}, func(ok bool) {
		c.Unpin()
		wanted := l.o.Written(l.n, ok)
		switch {
		case ok:
			d.backlog.unwritten.Add(-1)
			d.FlushBacklog()
		case wanted:
			d.postpone(writeBacklogEntry{l.o, l.n, l.tries + 1})
		default:
			d.backlog.unwritten.Add(-1)
		}
	})
	d.Refresh(l.o.Record) // a change since the first call has found no object to update
}

// postpone adds a rejected chunk to the backlog, or counts it as lost if the backlog does not accept it.
func (d *Disk) postpone(l writeBacklogEntry) {
	if d.backlog.add(l) {
		d.backlog.postponed.Add(1)
	} else {
		d.backlog.unwritten.Add(-1)
		d.backoff.count(errTooSlow)
	}
}

// Postponed returns how many chunk writes have been postponed so far.
func (d *Disk) Postponed() uint64 { return d.backlog.postponed.Load() }

// Unwritten returns the number of chunks and metadata updates that a crash would lose now.
func (d *Disk) Unwritten() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.backlog.unwritten.Load() + int64(len(d.work.stale)+d.work.updating)
}

// FlushBacklog moves postponed chunks to the write queue while it has room. Call it periodically.
func (d *Disk) FlushBacklog() {
	if !d.backlog.writing.CompareAndSwap(false, true) {
		return // another goroutine is flushing
	}
	defer d.backlog.writing.Store(false)
	for d.hasQueueRoom() {
		l, ok := d.backlog.take()
		if !ok {
			return
		}
		switch chunk, wanted := l.o.Unwritten(l.n); {
		case chunk != nil:
			d.tryWrite(l, chunk)
			continue
		case wanted:
			d.backoff.count(errTooSlow)
		}
		d.backlog.unwritten.Add(-1)
	}
}
