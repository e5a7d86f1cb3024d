package popularity

import (
	"math"
	"math/bits"
	"sync/atomic"
)

const (
	halfLife   = 64            // ticks
	maxAge     = 16 * halfLife // ticks after which a count is 0
	countScale = 1024          // a cell holds its count times this
	bucketSize = 8             // cells in one cache line
	minCells   = 8192
)

// A table is a set-associative map from hashes to decaying counts. A full bucket forgets its lowest count.
type table struct {
	buckets atomic.Pointer[[]bucket]
	now     atomic.Uint32 // in ticks
}

type bucket [bucketSize]atomic.Uint64 // of cells

// A cell packs a hash, the tick of its last update and its count at that tick. The tick wraps after 1024 half-lives,
// which can briefly revive a count that nothing has replaced by then.
type cell uint64

func newCell(hash uint32, tick uint16, count float64) cell {
	return cell(hash)<<32 | cell(tick)<<16 | cell(count*countScale)
}

func (c cell) hash() uint32 { return uint32(c >> 32) }
func (c cell) tick() uint16 { return uint16(c >> 16) }

// countAfter returns what is left of the count after the given ticks.
func (c cell) countAfter(ticks int) float64 {
	if ticks >= maxAge {
		return 0
	}
	return float64(uint16(c)) / countScale * float64(decay[ticks])
}

// decay has the share of a count that is left after each number of ticks.
var decay = func() (shares [maxAge]float32) {
	for ticks := range shares {
		shares[ticks] = float32(math.Exp2(-float64(ticks) / halfLife))
	}
	return shares
}()

// age returns the ticks since the last update of c.
func (t *table) age(c cell) int { return int(uint16(t.now.Load()) - c.tick()) }

func bucketOf(buckets []bucket, hash uint32) *bucket {
	return &buckets[uint64(hash)*uint64(len(buckets))>>32]
}

// get returns the count of a hash that decays at speed times the normal rate, and the ticks since it was set.
func (t *table) get(hash uint32, speed int) (count float64, age int) {
	b := bucketOf(*t.buckets.Load(), hash)
	for i := range b {
		if c := cell(b[i].Load()); c.hash() == hash {
			age := t.age(c)
			return c.countAfter(speed * age), age
		}
	}
	return 0, maxAge
}

func (t *table) set(hash uint32, count float64) {
	b := bucketOf(*t.buckets.Load(), hash)
	t.placeOf(b, hash).Store(uint64(newCell(hash, uint16(t.now.Load()), count)))
}

// placeOf returns the cell of b that has the hash, or else the one with the lowest count. The search starts at a place
// that depends on the hash, so that equal counts do not all replace each other in one cell.
func (t *table) placeOf(b *bucket, hash uint32) (place *atomic.Uint64) {
	lowest := math.Inf(1)
	for i := range uint32(bucketSize) {
		at := &b[(hash+i)%bucketSize]
		c := cell(at.Load())
		if c.hash() == hash {
			return at
		}
		if count := c.countAfter(t.age(c)); count < lowest {
			place, lowest = at, count
		}
	}
	return place
}

func (t *table) cells() int { return len(*t.buckets.Load()) * bucketSize }

// grow makes the table hold at least n cells, and less than twice that. Updates during the copy may be lost.
func (t *table) grow(n int) {
	want := 1 << bits.Len(uint(max(n, minCells)-1)) / bucketSize
	old := t.buckets.Load()
	if old != nil && len(*old) >= want {
		return
	}
	buckets := make([]bucket, want)
	for b := 0; old != nil && b < len(*old); b++ {
		for i := range bucketSize { // buckets only split, so a cell keeps its place in its bucket
			if c := cell((*old)[b][i].Load()); c != 0 {
				bucketOf(buckets, c.hash())[i].Store(uint64(c))
			}
		}
	}
	t.buckets.CompareAndSwap(old, &buckets)
}
