package cluster

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Owner implements [proxy.Peers]. It picks the edge that owns key from the live, non-draining edges. If key starts with
// a mode name, as in "splitter:/cam", only edges that run that mode qualify. With rendezvous hashing, nodes that see
// the same members pick the same owner, and only the keys of an edge that joins or leaves move. If no edge qualifies,
// this node is the owner.
func (c *Cluster) Owner(key string) (peer string, self bool) {
	mode, _, ok := strings.Cut(key, ":")
	if !ok {
		mode = ""
	}
	n := selectOwner(c.currentView().edges, mode, key, skipNone)
	if n == nil {
		return c.self.Name, true
	}
	return n.Name, n.Self
}

func skipNone(*Node) bool { return false }

// selectOwner returns the edge with the highest rendezvous hash for key, ignoring those for which skip returns true.
func selectOwner(edges []Node, mode, key string, skip func(*Node) bool) (best *Node) {
	var highest uint64
	for i := range edges {
		n := &edges[i]
		if !n.HasMode(mode) || skip(n) {
			continue
		}
		sum := rendezvousHash(n.ID, key)
		if best == nil || sum > highest || sum == highest && bytes.Compare(n.ID[:], best.ID[:]) > 0 {
			best, highest = n, sum
		}
	}
	return best
}

// rankEdges returns the edges among nodes that run mode and have not left, in rendezvous order for key.
func rankEdges(nodes []Node, mode, key string) (ranked []*Node) {
	for i := range nodes {
		if n := &nodes[i]; n.Role == Edge && n.State != Left && n.HasMode(mode) {
			ranked = append(ranked, n)
		}
	}
	slices.SortFunc(ranked, func(a, b *Node) int {
		return cmp.Compare(rendezvousHash(b.ID, key), rendezvousHash(a.ID, key))
	})
	return ranked
}

func rendezvousHash(id ID, key string) uint64 {
	var d xxhash.Digest
	d.Reset()
	d.Write(id[:])     //nolint:errcheck // never fails
	d.WriteString(key) //nolint:errcheck // never fails
	return d.Sum64()
}
