package proxy

import "context"

// A Directory is where the edges of a cluster find each other's streams. Announcements reach the other edges by
// gossip, usually within half a second, and vanish with their edge.
type Directory interface {
	// Announce records that this edge has the stream called key, until withdraw is called. A lower rank is preferred.
	// If a key is announced more than once, other edges see the lowest rank. Neither call blocks.
	Announce(key string, rank uint64) (withdraw func())
	// Holders returns the other edges that announce key, the preferred one first. It includes edges that drain, but not
	// those that have failed. It does not block, and is cheap enough to poll.
	Holders(key string) []Holder
	// AwaitAnnouncements waits briefly if this edge knows that it has missed announcements. That is the case while it
	// joins the cluster.
	AwaitAnnouncements(ctx context.Context)
	// Self returns this edge's name as other edges see it in Holder.Edge.
	Self() string
	// Epoch identifies the latest process of an edge, as in Link.Epoch. It is 0 if the edge is unknown.
	Epoch(edge string) uint64
	// OwnerOf returns the edge that would start a pull of path, or "" if that is this one.
	OwnerOf(path string) string
}

// A Holder is an edge that announces a stream.
type Holder struct {
	Edge  string // as in Link.Origin and DialRequest.Edge
	Epoch uint64 // as in Link.Epoch
	Rank  uint64
}

// Precedes reports whether h is preferred to o. All edges agree on this order.
func (h Holder) Precedes(o Holder) bool {
	return h.Rank < o.Rank || h.Rank == o.Rank && h.Edge < o.Edge
}
