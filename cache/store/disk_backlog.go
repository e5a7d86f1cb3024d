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
type backlog struct {
	writing   atomic.Bool
	postponed atomic.Uint64 // chunks, ever
	unwritten atomic.Int64  // chunks that viewers may have had whole, and that may still be written
	mu        sync.Mutex
	waiting   []lateChunk // the oldest first
}

// A lateChunk is a chunk that waits.
type lateChunk struct {
	o     ChunkOwner
	n     int
	tries int
}

func (b *backlog) add(l lateChunk) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) >= backlogLen || l.tries > backlogTries {
		return false
	}
	b.waiting = append(b.waiting, l)
	return true
}

func (b *backlog) take() (l lateChunk, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.waiting) == 0 {
		return l, false
	}
	l, b.waiting[0] = b.waiting[0], lateChunk{}
	b.waiting = b.waiting[1:]
	return l, true
}

// Write has a complete chunk written, now or when there is time. It takes over the caller's hold on the chunk.
func (d *Disk) Write(o ChunkOwner, n int, c *Chunk) { d.attempt(lateChunk{o: o, n: n}, c) }

func (d *Disk) attempt(l lateChunk, c *Chunk) {
	d.put(diskPiece{l.o.Record(), l.n, c.Bytes()}, func(ok bool) {
		c.Unpin()
		wanted := l.o.Written(l.n, ok)
		switch {
		case ok:
			d.backlog.unwritten.Add(-1)
			d.FlushBacklog()
		case wanted:
			d.postpone(lateChunk{l.o, l.n, l.tries + 1})
		default:
			d.backlog.unwritten.Add(-1)
		}
	})
}

// postpone keeps in mind what the disk has refused.
func (d *Disk) postpone(l lateChunk) {
	if d.backlog.add(l) {
		d.backlog.postponed.Add(1)
	} else {
		d.backlog.unwritten.Add(-1)
		d.faults.count(errTooSlow)
	}
}

// Postponed is how many chunks the disk was too busy to take at once.
func (d *Disk) Postponed() uint64 { return d.backlog.postponed.Load() }

// Unwritten is how much a crash would lose now: chunks that are complete in RAM, and records that are newer there.
func (d *Disk) Unwritten() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.backlog.unwritten.Load() + int64(len(d.work.stale)+d.work.renewing)
}

// CatchUp writes what waits, as far as the disk has time. It is called now and then.
func (d *Disk) FlushBacklog() {
	if !d.backlog.writing.CompareAndSwap(false, true) {
		return // somebody does
	}
	defer d.backlog.writing.Store(false)
	for d.hasTime() {
		l, ok := d.backlog.take()
		if !ok {
			return
		}
		switch chunk, wanted := l.o.Unwritten(l.n); {
		case chunk != nil:
			d.attempt(l, chunk)
			continue
		case wanted:
			d.faults.count(errTooSlow)
		}
		d.backlog.unwritten.Add(-1)
	}
}
