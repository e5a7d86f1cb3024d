package proxy

import (
	"context"
	"io"
	"time"
)

// Neighbors are the other edges of the cluster, and the other processes of this node in an upgrade. A field is nil if
// there are none of its kind.
type Neighbors struct {
	Directory  Directory
	Edges      PeerRequester // required with Directory
	Membership Membership
	OldProcess OldProcess
	Successor  Successor
}

// Membership knows the edges of a cluster, including those that do not respond at present.
type Membership interface {
	// AllHolders is like Directory.Holders, but includes those edges. It may block.
	AllHolders(key string) []Holder
	// LastRank returns the rank with which any edge announces key, this one included, or else has last announced it.
	LastRank(key string) (rank uint64, ok bool)
	// LastDeparture returns when the last edge left that has not returned, or the zero time.
	LastDeparture() time.Time
	// CanOwn reports whether this edge is among those that own keys; see Peers.Owner.
	CanOwn() bool
}

// OldProcess reaches the processes of this node that an upgrade has replaced. The Upstream dials them first.
type OldProcess interface {
	// OldProcessFeeds reports whether the Upstream would connect to one of them for path.
	OldProcessFeeds(ctx context.Context, path string) bool
	// OldProcessWaits reports whether one supplies the stream at path, and wants to get it from this process.
	OldProcessWaits(path string) bool
	// OldProcessFailedOrigin returns the origin that one has just given up for path, or "".
	OldProcessFailedOrigin(path string) string
	// ReadOldProcess returns the state that the last one has under id, such as the segments of a stream, or nil.
	ReadOldProcess(ctx context.Context, id string) io.ReadCloser
}

// A Successor reaches the node's newest process after an upgrade. This process then keeps the sources that it has, but
// chooses no others.
type Successor interface {
	// HasSuccessor reports whether a newer process runs.
	HasSuccessor() bool
	// SuccessorMovesAll reports whether it moves every pull before this process exits; see Link.AwaitsMove.
	SuccessorMovesAll() bool
	// HolderAtSuccessor returns the best claim that it knows to a stream that this process gets from another edge, or
	// whose pull from the origin is a duplicate. It does not block.
	HolderAtSuccessor(id string) (h Holder, ok bool)
	// DialSuccessor connects to it. Link.Leave is closed when there is a yet newer one. failed is an origin that it
	// should try last, or "".
	DialSuccessor(ctx context.Context, path, failed string) (*Link, error)
}
