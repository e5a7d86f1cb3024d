// Package popularity estimates how often the chunks of a cache will be requested, including chunks that the cache does
// not hold. docs/design/cache.md gives the reasons for its rules.
//
// Each chunk has a count of its requests, which decays exponentially. A title has the count of its most requested
// chunk, which is about the number of its recent viewers. A score blends the two.
//
// Time is measured in bytes requested, not by the wall clock. Counting and scoring take no lock.
package popularity

import "sync/atomic"

// Traits are what the caching mode knows about an object's audience. Their JSON is part of the disk's file format.
type Traits struct {
	Title  uint64 `json:",omitempty"` // identifies the rendition that a segment belongs to; 0 for other objects
	IsCopy bool   `json:",omitempty"` // another edge owns the object, so a miss need not reach the origin
	IsLive bool   `json:",omitempty"` // a live manifest, or listed by one

	Window Window `json:",omitzero"` // of a live segment
}

// chunkStep is the distance between the hashes of an object's consecutive chunks.
const chunkStep = 0x9e3779b9

// A Key identifies a chunk and its title.
type Key struct{ chunk, title uint32 }

// KeyOf returns the key of chunk n of the object whose name has the given hash. An object without a title is the title
// of its own chunks.
func KeyOf(name uint64, n int, t Traits) Key {
	title := t.Title
	if title == 0 {
		title = name
	}
	return Key{chunk: uint32(name) + uint32(n)*chunkStep, title: uint32(title >> 32)}
}

const (
	// maxCount bounds a count, and so the time for which a former hit outranks newer chunks.
	maxCount = 32
	// burstCount is the count above which hits add to it only once per tick. The many viewers of a live segment say
	// little about its future, and hits on a hot chunk then write no shared memory.
	burstCount = 4
	// copyWeight is what a request for a peer's object counts. Less spares the origin, and more the edges' links.
	copyWeight = 0.5

	// titleWeight is the title's share of a score.
	titleWeight = 2.0 / 3
	// titleDecay is how many times faster a title's count decays, so that a change of its audience shows early.
	titleDecay = 3
	// maxTitleLead limits a title's count to a multiple of the chunk's, because parts of a hit may have no viewers.
	maxTitleLead = 16

	// admissionFactor is how many times the score of its victim a chunk needs, to be worth a write.
	admissionFactor = 2.5
)

// An Estimate holds the counts of one cache. It is safe for concurrent use; a race can lose a request.
type Estimate struct {
	counts   table
	warmed   warmSet
	live     liveSet
	lru      lruComparison
	capacity atomic.Int64 // of the cache, in bytes
	progress byteClock
}

// New returns an estimate for a cache of the given bytes.
func New(capacity int64) *Estimate {
	e := &Estimate{}
	e.AddCapacity(capacity)
	e.Reserve(0)
	e.lru.tick(0, capacity)
	return e
}

// AddCapacity adds the bytes of another tier to the cache.
func (e *Estimate) AddCapacity(n int64) { e.capacity.Add(n) }

// Reserve makes room for the counts of a tier of n chunks, and of the chunks that compete with them.
func (e *Estimate) Reserve(n int) { e.counts.grow(4 * n) }

// A Request is one viewer's request for a chunk.
type Request struct {
	Key    Key
	Size   int // of the chunk, in bytes
	IsCopy bool
	IsMiss bool
}

// Count records a request.
func (e *Estimate) Count(r Request) {
	count, age := e.counts.get(r.Key.chunk, 1)
	if age == 0 && count >= burstCount && !r.IsMiss {
		return
	}
	if r.IsMiss {
		e.warmed.age(int64(r.Size), e.capacity.Load())
	}
	e.lru.observe(r, e.counts.now.Load(), age)
	weight := 1.0
	if r.IsCopy {
		weight = copyWeight
	}
	e.set(r.Key, min(count+weight, maxCount))
	// Counts age only on evidence that the audience has moved on: a rare chunk is requested again, or a frequent one is
	// missing. Neither a scan nor the hits on a hot chunk make the cache forget.
	isRising := count > 0.5 && count < 2
	if isRising || r.IsMiss && count >= 2 {
		e.advance(int64(weight * float64(r.Size)))
	}
}

// advance moves the clock by n bytes. A half-life is two thirds of the cache's capacity.
func (e *Estimate) advance(n int64) {
	for range e.progress.advance(n, e.capacity.Load()*2/3/halfLife) {
		e.lru.tick(e.counts.now.Add(1), e.capacity.Load())
	}
}

// A byteClock converts bytes to ticks.
type byteClock struct{ rest atomic.Int64 }

// advance adds n bytes, and returns how many ticks of the given size they complete.
func (c *byteClock) advance(n, tick int64) int64 {
	tick = max(tick, 1)
	sum := c.rest.Add(n)
	if sum < tick || !c.rest.CompareAndSwap(sum, sum%tick) {
		return 0
	}
	return min(sum/tick, maxAge)
}

func (e *Estimate) set(k Key, count float64) {
	e.counts.set(k.chunk, count)
	if title, _ := e.counts.get(k.title, titleDecay); count > title {
		e.counts.set(k.title, count)
	}
}

// Warm ranks a chunk above all scores for as long as LRU would keep it without another request. A chunk that was
// already stored ages the other warmed chunks, as a miss does.
func (e *Estimate) Warm(r Request) {
	if !r.IsMiss {
		e.warmed.age(int64(r.Size), e.capacity.Load())
	}
	e.warmed.add(r.Key.chunk, e.counts.cells())
}

// Rank is like Score, but also considers Warm.
func (e *Estimate) Rank(k Key) float64 {
	if left := e.warmed.ticksLeft(k.chunk); left > 0 {
		return float64(maxCount + left)
	}
	return e.Score(k)
}

// RestoredScore is the least score of a chunk after Restore.
const RestoredScore = 1

// Restore credits a chunk that an earlier process has stored with one request.
func (e *Estimate) Restore(k Key) {
	count, _ := e.counts.get(k.chunk, 1)
	e.set(k, max(count, RestoredScore))
}

// Score returns the popularity of a chunk, in recent requests.
func (e *Estimate) Score(k Key) float64 {
	own, _ := e.counts.get(k.chunk, 1)
	title, _ := e.counts.get(k.title, titleDecay)
	return (1-titleWeight)*own + titleWeight*min(title, maxTitleLead*own)
}

// IsWorthWriting reports whether a chunk should replace one with the score victim on a full disk. A chunk near the
// highest score always should. Saving writes costs hits, so any higher score will do while the cache is behind LRU.
func (e *Estimate) IsWorthWriting(k Key, victim float64) bool {
	score := e.Rank(k)
	return score >= min(admissionFactor*victim, maxCount/2) || score > victim && e.lru.isBehind()
}
