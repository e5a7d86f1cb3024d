package cluster

import (
	"bytes"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// Owner implements proxy.Peers. The mode is what stands before the first colon of
// key, as in "splitter:/cam"; a key without one may be any edge's. The owner is one
// of the edges that are alive, carry the mode and do not drain: by rendezvous, so
// that all nodes that see the same edges agree, and that only the keys of an edge
// that comes or goes change hands. If there is none, it is this node.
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

// doors are the protocols by which edges ask each other for what a mode owns.
var peerProtocols = map[string]string{"splitter": "rtsp", "cache": "http"}

// shut reports whether a node has doors, but not the one that its peers would come by:
// between edges there is no TLS.
func (n *Node) lacksPeerListener(mode string) bool {
	proto := peerProtocols[mode]
	if proto == "" || len(n.Services) == 0 {
		return false
	}
	_, ok := n.Addr(proto)
	return !ok
}

// owner is the node with the highest number for the key, but for those to be passed
// over.
func selectOwner(edges []Node, mode, key string, skip func(*Node) bool) (best *Node) {
	var highest uint64
	var d xxhash.Digest
	for i := range edges {
		n := &edges[i]
		if !n.HasMode(mode) || n.lacksPeerListener(mode) || skip(n) {
			continue
		}
		d.Reset()
		d.Write(n.ID[:])   //nolint:errcheck // never fails
		d.WriteString(key) //nolint:errcheck // never fails
		sum := d.Sum64()
		if best == nil || sum > highest || sum == highest && bytes.Compare(n.ID[:], best.ID[:]) > 0 {
			best, highest = n, sum
		}
	}
	return best
}
