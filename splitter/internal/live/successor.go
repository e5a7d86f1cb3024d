package live

import (
	"context"

	"weir/proxy"
)

// A Successor is an Upstream that reaches the node's newest process after an upgrade. This process then keeps the
// sources that it has, but chooses no others.
type Successor interface {
	// HasSuccessor reports whether a newer process runs.
	HasSuccessor() bool
	// HolderAtSuccessor returns the best claim that it knows to a stream that this process gets from another edge. It
	// does not block.
	HolderAtSuccessor(id string) (h proxy.Holder, ok bool)
	// DialSuccessor connects to it. Link.Leave is closed when there is a yet newer one. failed is an origin that it
	// should try last, or "".
	DialSuccessor(ctx context.Context, path, failed string) (*proxy.Link, error)
}

// Successor returns where the feed must get its next source, or nil if it chooses that itself.
func (f *Feed) Successor() Successor {
	s, ok := proxy.As[Successor](f.Upstream)
	if ok && (s.HasSuccessor() || f.IsSuccessorInput()) {
		return s
	}
	return nil
}

const successorInput = "successor"

// SuccessorKey returns the key of the input that has what the newest process shows at path.
func SuccessorKey(path string) StreamKey { return InputKey(path, successorInput) }

// IsSuccessorInput reports whether k is a SuccessorKey.
func (k StreamKey) IsSuccessorInput() bool { return k.Query == inputQuery+successorInput }

// UpstreamQuery returns the query with which the stream is requested.
func (k StreamKey) UpstreamQuery() string {
	if k.IsSuccessorInput() {
		return ""
	}
	return k.Query
}
