package edge

import (
	"maps"
	"sync"
	"time"

	"weir/proxy/server/cluster"
)

// unseenEdgeTTL is as long as gossip remembers an edge that has disappeared.
const unseenEdgeTTL = 24 * time.Hour

// An edgeSet holds when each edge was last seen, by name.
type edgeSet = map[string]time.Time

// unseenEdges are the edges that the old process of an upgrade knew, and that this process has not met. They may be
// stalled or cut off, and still have sessions at the origins.
type unseenEdges struct {
	mu    sync.Mutex
	edges edgeSet
}

// update forgets the edges that are among nodes, and returns a copy of the others.
func (u *unseenEdges) update(nodes []cluster.Node) edgeSet {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, n := range nodes {
		delete(u.edges, n.Name)
	}
	maps.DeleteFunc(u.edges, func(_ string, seen time.Time) bool { return time.Since(seen) > unseenEdgeTTL })
	return maps.Clone(u.edges)
}

// export returns the unseen edges for a new process, which has not met those among nodes either.
func (u *unseenEdges) export(nodes []cluster.Node) edgeSet {
	all := edgeSet{}
	maps.Copy(all, u.update(nodes))
	for _, n := range nodes {
		switch {
		case n.Role != cluster.Edge || n.Self || n.Bye:
		case n.State == cluster.Left:
			all[n.Name] = n.Since
		default:
			all[n.Name] = time.Now()
		}
	}
	return all
}
