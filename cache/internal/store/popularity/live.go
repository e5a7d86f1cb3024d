package popularity

import (
	"sync"
	"time"
)

// maxListed bounds the live segments that are tracked, at 32 bytes each. Further ones keep their counts.
const maxListed = 1 << 18

// A Window says how long a live manifest lists a segment. The zero value means for good.
type Window struct {
	Rendition uint64
	Segments  int // of the rendition, which displace the oldest
	Duration  time.Duration
}

// A liveSet tracks the stored segments of live streams. Once no manifest lists one, its audience will not return.
type liveSet struct {
	mu      sync.Mutex
	listed  map[uint64][]listedSegment // by rendition, oldest first
	count   int
	sweptAt time.Time
}

type listedSegment struct {
	first Key // of chunk 0
	until time.Time
}

// add tracks a segment that has just been stored, and calls forget for those that it displaces.
func (s *liveSet) add(first Key, w Window, now time.Time, forget func(Key)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count == maxListed {
		return
	}
	if s.listed == nil {
		s.listed = map[uint64][]listedSegment{}
	}
	s.listed[w.Rendition] = append(s.listed[w.Rendition], listedSegment{first, now.Add(w.Duration)})
	s.count++
	for len(s.listed[w.Rendition]) > w.Segments {
		forget(s.pop(w.Rendition))
	}
}

// sweep calls forget for the segments whose window has passed. It does so at most once a second.
func (s *liveSet) sweep(now time.Time, forget func(Key)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.sweptAt) < time.Second {
		return
	}
	s.sweptAt = now
	for rendition := range s.listed {
		for len(s.listed[rendition]) > 0 && now.After(s.listed[rendition][0].until) {
			forget(s.pop(rendition))
		}
	}
}

// pop removes the oldest segment of a rendition. mu must be held.
func (s *liveSet) pop(rendition uint64) Key {
	queue := s.listed[rendition]
	s.listed[rendition] = queue[1:]
	if len(queue) == 1 {
		delete(s.listed, rendition)
	}
	s.count--
	return queue[0].first
}

// Store records that the first chunk of an object with the given window has been fetched. Any fill must call it, so
// that the segments of a stream that has ended give way.
func (e *Estimate) Store(first Key, w Window) {
	now := time.Now()
	e.live.sweep(now, e.forget)
	if w.Segments > 0 {
		e.live.add(first, w, now, e.forget)
	}
}

// forget clears the counts of the chunks from k on. Viewers that come later, as of a recording, count again.
func (e *Estimate) forget(k Key) {
	for {
		if count, _ := e.counts.get(k.chunk, 1); count == 0 {
			return
		}
		e.counts.set(k.chunk, 0)
		k.chunk += chunkStep
	}
}
