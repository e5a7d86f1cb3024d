package live

import (
	"context"
	"time"

	"weir/proxy"
)

const (
	// peerWaitTimeout is how long a request from a peer edge waits for a feed that has lost its source.
	peerWaitTimeout = time.Second
	// lossNoticeDelay is how long canServePeer waits before it refuses a request for a feed that comes from another
	// edge. That edge may have just failed, and the requesting edge may have noticed a moment earlier than this one.
	lossNoticeDelay = 200 * time.Millisecond
	// reconnectTimeout is how long WaitReconnected waits.
	reconnectTimeout = 10 * time.Second
)

// OwnerKey returns the key by which the cluster assigns a path to an edge (proxy.Peers.Owner).
func OwnerKey(path string) string { return "splitter:" + path }

// IsDirect reports whether the feed must bypass the owner of its path, because that edge may pull from this one.
func (f *Feed) IsDirect() bool {
	_, claims := f.Claim()
	return claims || f.direct.Load()
}

// Peer returns the name of the edge that the feed is pulled from, or "".
func (f *Feed) Peer() string {
	if _, from, _ := f.watchState(); from.IsPeer {
		return from.Name
	}
	return ""
}

// HasLostPeer reports whether the feed is reconnecting after it came from another edge.
func (f *Feed) HasLostPeer() bool {
	state, from, _ := f.watchState()
	return state == Away && from.IsPeer
}

// IsUpFromOrigin reports whether a source is playing, and is not another edge.
func (f *Feed) IsUpFromOrigin() bool {
	state, from, _ := f.watchState()
	return state == Up && !from.IsPeer
}

// IsPulledFromOrigin is like IsUpFromOrigin, but false for a feed that reads inputs.
func (f *Feed) IsPulledFromOrigin() bool {
	state, from, _ := f.watchState()
	return state == Up && !from.IsPeer && !from.IsInput
}

// mayBeWaitingForPeer reports whether the feed is still opening, and may be pulling from another edge. A request from a
// peer must not wait for such a feed, or two edges could wait for each other.
func (f *Feed) mayBeWaitingForPeer() bool {
	if !f.isOpening() {
		return false
	}
	_, isOwner := f.reg.cfg.Peers.Owner(OwnerKey(f.Path))
	return !isOwner && !f.IsDirect()
}

// BeginMerge is called while the feed moves to another edge. If it is a duplicate pull, it then refuses new peers: that
// edge may lose its source meanwhile, and the two would pull from each other.
func (f *Feed) BeginMerge() (end func()) {
	self, claims := f.Claim()
	f.isMerging.Store(claims && !IsLeaving(self))
	return func() { f.isMerging.Store(false) }
}

// canServePeer reports whether another edge may pull from this open feed. A feed that itself comes from an edge is
// relayed only while that edge claims the stream, or edges could end up waiting for each other. Any other feed bypasses
// the owner from now on; see IsDirect.
func (f *Feed) canServePeer(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout)
	defer cancel()
	for {
		state, from, changed := f.watchState()
		if state == Up && from.IsPeer {
			delay := lossNoticeDelay
			if h, claims := f.Holder(from.Name); claims && !IsLeaving(h) {
				return true
			} else if claims {
				delay = peerWaitTimeout // this edge is probably about to take over
			}
			select {
			case <-changed:
				continue
			case <-time.After(delay):
			case <-ctx.Done():
			}
			return false
		}
		f.direct.Store(true)
		if state != Away || f.MustRelease() || !proxy.Wait(ctx, changed) {
			return state == Up && !f.isMerging.Load()
		}
	}
}

// WaitReconnected is called after the feed's peer has failed a request. It waits until the feed has reconnected, or
// has stayed up long enough for another try. It reports false if the feed has ended or the wait has timed out.
func (f *Feed) WaitReconnected(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, reconnectTimeout)
	defer cancel()
	state, _, changed := f.watchState()
	for first := true; first || state == Away; first = false {
		var stayedUp <-chan time.Time
		if state == Up {
			stayedUp = time.After(lossNoticeDelay)
		}
		select {
		case <-changed:
		case <-stayedUp:
			return true
		case <-ctx.Done():
			return false
		}
		state, _, changed = f.watchState()
	}
	return state == Up
}
