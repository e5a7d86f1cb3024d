package popularity

// warmTicks is how many ticks a chunk stays in a warmSet.
const warmTicks = 256

// A warmSet holds the chunks that were stored ahead of their viewers, until the cache has missed or warmed as many
// bytes as it holds. They get no higher count, because any client can ask for this, and they would then keep out titles
// that have viewers. The set takes no memory before its first use.
type warmSet struct {
	chunks   table
	progress byteClock
}

// add adds a chunk. cells is the size that the table needs.
func (s *warmSet) add(chunk uint32, cells int) {
	s.chunks.grow(cells)
	s.chunks.set(chunk, maxCount)
}

// age records that n bytes have been missed or warmed.
func (s *warmSet) age(n, capacity int64) {
	if s.isInUse() {
		s.chunks.now.Add(uint32(s.progress.advance(n, capacity/warmTicks)))
	}
}

// ticksLeft is positive for a chunk in the set.
func (s *warmSet) ticksLeft(chunk uint32) int {
	if !s.isInUse() {
		return 0
	}
	_, age := s.chunks.get(chunk, 1)
	return warmTicks - age
}

func (s *warmSet) isInUse() bool { return s.chunks.buckets.Load() != nil }
