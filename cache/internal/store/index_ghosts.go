package store

// A ghostQueue is the FIFO of recently evicted IDs and their weights (2Q's A1out queue). There may be millions, so it
// is a slice and a map, at 30 to 60 bytes per entry, and not a linked list, at 130.
type ghostQueue struct {
	entries map[uint64]ghostEntry
	queue   []uint64 // IDs, oldest first; may include removed ones
	first   uint32   // sequence number of queue[0]
	weight  int64
}

// A ghostEntry is the weight and queue position of an evicted ID. seq distinguishes it from removed entries with the
// same ID that are still in the queue.
type ghostEntry struct{ weight, seq uint32 }

func newGhostQueue() ghostQueue { return ghostQueue{entries: map[uint64]ghostEntry{}} }

// add appends an ID, which must not be present.
func (g *ghostQueue) add(id uint64, weight uint32) {
	if len(g.queue) > 2*len(g.entries)+64 {
		g.compact()
	}
	g.entries[id] = ghostEntry{weight, g.first + uint32(len(g.queue))}
	g.queue = append(g.queue, id)
	g.weight += int64(weight)
}

// take removes an ID, and reports whether it was present.
func (g *ghostQueue) take(id uint64) bool {
	it, ok := g.entries[id]
	if ok {
		delete(g.entries, id)
		g.weight -= int64(it.weight)
	}
	return ok
}

// shrink drops the oldest entries until the total weight is at most most.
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

// compact drops the removed IDs from the queue.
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
