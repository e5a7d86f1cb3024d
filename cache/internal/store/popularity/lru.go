package popularity

import "sync/atomic"

// minLead is the share of LRU's repeated misses that the cache must avoid, to count as ahead of it.
const minLead = 0.04

// An lruComparison tracks whether the cache misses less than LRU would. It needs no list: LRU holds the chunks whose
// last request is younger than the age at which their sizes add up to the capacity.
type lruComparison struct {
	bytes   [maxAge]atomic.Int64 // of the chunks that were last requested in a tick, by tick modulo maxAge
	tooOld  atomic.Int32         // the age from which LRU has evicted a chunk
	balance atomic.Int64         // bytes that LRU has recently missed, minus those that the cache has
}

// observe records a request at the tick now, for a chunk that was last requested age ticks before.
func (l *lruComparison) observe(r Request, now uint32, age int) {
	size := int64(r.Size)
	l.bytes[now%maxAge].Add(size)
	if age >= maxAge {
		return
	}
	l.bytes[(now-uint32(age))%maxAge].Add(-size)
	if age >= int(l.tooOld.Load()) {
		l.balance.Add(int64((1 - minLead) * float64(size)))
	}
	if r.IsMiss {
		l.balance.Add(-size)
	}
}

// tick begins the tick now.
func (l *lruComparison) tick(now uint32, capacity int64) {
	l.bytes[now%maxAge].Store(0)
	var age uint32
	for left := capacity; left > 0 && age < maxAge; age++ {
		left -= max(l.bytes[(now-age)%maxAge].Load(), 0)
	}
	l.tooOld.Store(int32(age))
	l.balance.Add(-l.balance.Load() / (2 * halfLife))
}

func (l *lruComparison) isBehind() bool { return l.balance.Load() < 0 }
