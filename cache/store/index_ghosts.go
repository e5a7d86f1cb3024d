package store

// Ghosts are the ids of what was evicted lately, with their weights, in the order in which they went. They are no
// list of items, since there may be millions: each takes 30 to 60 bytes, and would take 130.
type ghostQueue struct {
	entries map[uint64]ghostEntry
	queue   []uint64 // ids, the oldest first; some are not known any more
	first   uint32   // the turn of queue[0]
	weight  int64
}

// A ghost is known by its turn from others of its id that were taken out.
type ghostEntry struct{ weight, seq uint32 }

func newGhostQueue() ghostQueue { return ghostQueue{entries: map[uint64]ghostEntry{}} }

// add puts an id in, which is not there, as the newest.
func (g *ghostQueue) add(id uint64, weight uint32) {
	if len(g.queue) > 2*len(g.entries)+64 {
		g.compact()
	}
	g.entries[id] = ghostEntry{weight, g.first + uint32(len(g.queue))}
	g.queue = append(g.queue, id)
	g.weight += int64(weight)
}

// take takes an id out, and reports whether it was there.
func (g *ghostQueue) take(id uint64) bool {
	it, ok := g.entries[id]
	if ok {
		delete(g.entries, id)
		g.weight -= int64(it.weight)
	}
	return ok
}

// shrink forgets the oldest until the rest weighs no more than most.
func (g *ghostQueue) shrink(most int64) {
	for g.weight > most {
		id := g.queue[0]
		if g.entries[id].seq == g.first {
			g.take(id)
		}
		g.queue = g.queue[1:]
		g.first++
	}
}

// tidy takes those out of the queue that are not known any more.
func (g *ghostQueue) compact() {
	left := make([]uint64, 0, len(g.entries)+len(g.entries)/4)
	for i, id := range g.queue {
		if it, ok := g.entries[id]; ok && it.seq == g.first+uint32(i) {
			g.entries[id] = ghostEntry{it.weight, uint32(len(left))}
			left = append(left, id)
		}
	}
	g.queue, g.first = left, 0
}
