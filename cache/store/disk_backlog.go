package store

import (
	"errors"
	"sync"
	"sync/atomic"
)

const (
	backlogLen   = 1 << 16 // chunks that wait at most
	backlogTries = 16      // for one of them: a disk that fails is tried once a minute
)

// errTooSlow is of a chunk that is not on the disk, and will not be.
var errTooSlow = errors.New("the disk is too slow for what comes: some of it is in RAM only")

// A backlog is what the disk was too busy to take. It is written when there is time, if RAM still has
// it: what waits holds none.
type writeBacklog struct {
	writing   atomic.Bool
	postponed atomic.Uint64 // chunks, ever
	unwritten atomic.Int64  // chunks that viewers may have had whole, and that may still be written
	mu        sync.Mutex
	queue     []postponedChunk // the oldest first
}

// A lateChunk is a chunk that waits.
type postponedChunk struct {
	o     ChunkOwner
	n     int
	tries int
}

func (b *writeBacklog) add(l postponedChunk) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) >= backlogLen || l.tries > backlogTries {
		return false
	}
	b.queue = append(b.queue, l)
	return true
}

func (b *writeBacklog) take() (l postponedChunk, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.queue) == 0 {
		return l, false
	}
	l, b.queue[0] = b.queue[0], postponedChunk{}
	b.queue = b.queue[1:]
	return l, true
}

// Write has a complete chunk written, now or when there is time. It takes over the caller's hold on the chunk.
func (d *Disk) Write(o ChunkOwner, n int, c *Chunk) { d.tryWrite(postponedChunk{o: o, n: n}, c) }

func (d *Disk) tryWrite(l postponedChunk, c *Chunk) {
	d.put(diskChunk{l.o.Record(), l.n, c.Bytes()}, func(ok bool) {
		c.Unpin()
		wanted := l.o.Written(l.n, ok)
		switch {
		case ok:
			d.backlog.unwritten.Add(-1)
			d.FlushBacklog()
		case wanted:
			d.postpone(postponedChunk{l.o, l.n, l.tries + 1})
		default:
			d.backlog.unwritten.Add(-1)
		}
	})
}

// postpone keeps in mind what the disk has refused.
func (d *Disk) postpone(l postponedChunk) {
	if d.backlog.add(l) {
		d.backlog.postponed.Add(1)
	} else {
		d.backlog.unwritten.Add(-1)
		d.backoff.count(errTooSlow)
	}
}

// Postponed is how many chunks the disk was too busy to take at once.
func (d *Disk) Postponed() uint64 { return d.backlog.postponed.Load() }

// Unwritten is how much a crash would lose now: chunks that are complete in RAM, and records that are newer there.
func (d *Disk) Unwritten() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.backlog.unwritten.Load() + int64(len(d.work.stale)+d.work.updating)
}

// CatchUp writes what waits, as far as the disk has time. It is called now and then.
func (d *Disk) FlushBacklog() {
	if !d.backlog.writing.CompareAndSwap(false, true) {
		return // somebody does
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
