package store

import (
	"context"
	"math"

	"github.com/cespare/xxhash/v2"

	"weir/cache/internal/store/popularity"
)

// This file applies the popularity policy: objects count their requests, RAM ranks its chunks, and a full disk admits
// only some. With another policy there is no estimate, and the disk admits everything.

// popularityKey returns the key of chunk n of an object. It stays the same when the object is fetched again.
func popularityKey(m MetadataRecord, n int) popularity.Key {
	return popularity.KeyOf(xxhash.Sum64String(m.Stored().Key), n, m.Traits())
}

func (o *Object) popularityKey(n int) popularity.Key { return popularity.KeyOf(o.keyHash, n, o.traits) }

func (o *Object) count(n int, isMiss bool) {
	e := o.tiers.RAM.estimate
	if e == nil {
		return
	}
	if isMiss && n == 0 {
		e.Store(o.popularityKey(0), o.traits.Window)
	}
	e.Count(o.request(n, isMiss))
}

func (o *Object) request(n int, isMiss bool) popularity.Request {
	return popularity.Request{
		Key: o.popularityKey(n), Size: max(o.meta().ChunkLen(n), diskBlock), IsCopy: o.traits.IsCopy, IsMiss: isMiss,
	}
}

// countRead records a request for a chunk. The first one after a fill has been counted with the fill. mu must be held.
func (o *Object) countRead(s *chunkLocation) {
	if o.tiers.RAM.estimate == nil {
		return
	}
	if !s.isUnread {
		o.count(s.n, false)
	}
	s.isUnread = false
	o.protect(s)
	if s.isDeclined && o.tiers.Disk.isWorthWriting(o.popularityKey(s.n)) {
		o.writeDeclined(s.n)
	}
}

// count records that the reader gets the next n bytes from the chunk in s. Consecutive ranges of a chunk count as one
// request, because they probably come from one viewer. o.mu must be held.
func (r *Reader) count(s *chunkLocation, n int64) {
	o := r.o
	from := int32(r.off % o.meta().Chunk)
	isContinued := r.counted == s.n+1 || from > 0 && from == s.readTo
	r.counted, s.readTo = s.n+1, from+int32(n)
	if isContinued {
		return
	}
	if e := o.tiers.RAM.estimate; e != nil && r.IsWarming {
		e.Warm(o.request(s.n, s.isUnread))
	}
	o.countRead(s)
}

// protect ranks a chunk in RAM above all scores until a share of the tier has been filled again, because the viewers
// that are about to request it have not been counted yet. mu must be held.
func (o *Object) protect(s *chunkLocation) {
	if s.ram == nil {
		return
	}
	ram := o.tiers.RAM
	window := ram.limit / 64
	switch {
	case s.isUnread:
		window = ram.limit
	case o.traits.IsLive, o.tiers.Disk != nil: // with a disk, scores change too slowly for the much smaller RAM
		window = ram.limit / 4
	}
	if until := ram.added.Load() + window; until != s.ram.protectedUntil.Load() {
		s.ram.protectedUntil.Store(until)
	}
}

// protectedRank exceeds every score.
const protectedRank = 1 << 20

func (it RAMEntry) rank(e *popularity.Estimate) float64 {
	if left := it.chunk.protectedUntil.Load() - it.chunk.ram.added.Load(); left > 0 {
		return float64(protectedRank + left)
	}
	if it.chunk.ram.hasDisk { // which keeps the warmed chunks
		return e.Score(it.chunk.key)
	}
	return e.Rank(it.chunk.key)
}

func (s diskFileRef) rank(e *popularity.Estimate) float64 { return e.Rank(s.key) }

func (diskFileRef) isBusy() bool { return false }

// isAdmitted reports whether to write chunk n, which has just been filled, to disk. An object that cannot be fetched in
// slices is written whole or not at all. mu must be held.
func (o *Object) isAdmitted(n, size int) bool {
	if n > 0 && !o.isSliced() {
		return !o.peek(0).isDeclined
	}
	return o.tiers.Disk.admits(o.popularityKey(n), int64(size))
}

// admits reports whether the disk has room for a chunk, or one that is much less popular.
func (d *Disk) admits(k popularity.Key, size int64) bool {
	index, ok := d.index.(*sampledIndex[diskFileRef])
	if !ok {
		return true
	}
	var victim float64
	switch {
	case max(d.Used(), index.weight())+diskBlocks(size)+diskBlock <= d.o.Limit: // Used dips during an eviction
	case d.IsScanned():
		victim = index.victimRank()
	default:
		victim = popularity.RestoredScore
	}
	d.victimScore.Store(math.Float64bits(victim))
	return d.isWorthWriting(k)
}

// isWorthWriting is like admits, but takes no lock: it compares with the victim that admits found last.
func (d *Disk) isWorthWriting(k popularity.Key) bool {
	return d.estimate.IsWorthWriting(k, math.Float64frombits(d.victimScore.Load()))
}

// writeDeclined writes chunk n, which has become popular while in RAM, or the whole object if it is not sliced. mu must
// be held.
func (o *Object) writeDeclined(n int) {
	slots := o.slots
	if o.isSliced() {
		i, _ := o.search(n)
		slots = slots[i : i+1]
	}
	for i := range slots {
		s := &slots[i]
		if !s.isDeclined || !o.isDurable(s.n) {
			continue
		}
		n, c, disk := s.n, s.ram, o.tiers.Disk
		s.isDeclined = false
		c.Pin()
		disk.backlog.unwritten.Add(1)
		if !o.tiers.Home.Spawn(func(context.Context) { disk.Write(o, n, c) }) {
			disk.backlog.unwritten.Add(-1)
			c.Unpin()
		}
	}
}

// spill writes an evicted chunk to disk before it leaves RAM. This keeps prefetched segments from being fetched twice
// when there are too many for the RAM tier. mu must be held, and is released meanwhile.
func (o *Object) spill(s *chunkLocation) {
	n, c := s.n, s.ram
	s.isDeclined = false
	c.Pin()
	o.unlocked(func() {
		o.tiers.Disk.put(chunkWriteRequest{o.Record(), n, c.Bytes()}, func(ok bool) {
			c.Unpin()
			o.Written(n, ok)
			o.Evicted(n, c)
		})
	})
}
