package live

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// A feed that does not come from another edge claims its stream: it announces it to the cluster, so that other edges
// pull from this one instead of the origin. The rank of a claim is its start time in Unix milliseconds. The oldest
// pull of a stream thus outranks its duplicates, and stays where it is when the path gets a new owner. A claim lasts
// through reconnects.
//
// An edge that has stood in for StandInDelay for one that does not respond takes a rank just below that edge's. If that
// edge returns, it is the one with the duplicate, whatever its release, and the stream stays where it is.

// StandInDelay lets an edge that has only paused keep its pulls, and with them the HLS playlists that have no spare.
const StandInDelay = 1300 * time.Millisecond

// leavingRank is added to the rank of a claim whose edge is shutting down.
const leavingRank = 1 << 62

// A claim is a feed's announcement. Its zero value means none.
type claim struct {
	rank      uint64
	withdraw  func()
	isGivenUp bool // see GiveUp
}

// IsLeaving reports whether a holder is shutting down, and wants another edge to take the stream over.
func IsLeaving(h proxy.Holder) bool { return h.Rank&leavingRank != 0 }

// IsLeaving reports whether this process is shutting down, or has been upgraded.
func (f *Feed) IsLeaving() bool { return f.reg.isLeaving.Load() || f.reg.isUpgrading.Load() }

// updateClaim makes the feed's claim match its state. f.mu must be held.
func (f *Feed) updateClaim() {
	old, rank := f.claim, f.claim.rank
	switch {
	case f.Directory == nil:
	case f.state == Ended, f.state == Up && f.origin.IsPeer:
		rank = 0
	case f.state == Up && (rank == 0 || old.isGivenUp):
		rank = uint64(time.Now().UnixMilli())
		if f.FailedRank() != 0 && !f.origin.IsInput { // for inputs, see Outrank
			time.AfterFunc(StandInDelay, f.keepStream)
		}
	}
	isGivenUp := old.isGivenUp && f.state == Away
	isHandedOver := f.reg.isUpgrading.Load() && f.origin.IsInput && len(f.Holders()) > 0 // see LeaveShared
	isLeaving := f.reg.isLeaving.Load() || isHandedOver
	if rank != 0 && (isLeaving || isGivenUp) {
		rank |= leavingRank
	}
	f.claim.isGivenUp = isGivenUp
	f.setRank(rank)
}

// setRank replaces the feed's announcement. f.mu must be held.
func (f *Feed) setRank(rank uint64) {
	old := f.claim
	if rank == old.rank {
		return
	}
	f.claim.rank, f.claim.withdraw = rank, nil
	if rank != 0 {
		f.claim.withdraw = f.Directory.Announce(f.ID(), rank)
	}
	if old.rank != 0 {
		old.withdraw()
	}
}

// FailedRank returns the rank of the best claim among the other edges if its edge does not respond, or else 0.
func (f *Feed) FailedRank() uint64 {
	if f.Membership == nil || f.IsLeaving() { // after an upgrade, AllHolders blocks
		return 0
	}
	all := f.Membership.AllHolders(f.ID())
	if len(all) == 0 || slices.Contains(f.Holders(), all[0]) {
		return 0
	}
	return all[0].Rank
}

// keepStream outranks an edge that still does not respond, unless that is left to an output.
func (f *Feed) keepStream() {
	if o := f.transferable(); o == nil || !o.WillOutrank() {
		f.Outrank(f.FailedRank())
	}
}

// Outrank makes the feed's claim precede one with the given FailedRank. Every edge claims a feed that reads inputs, so
// one has stood in for another only once it has packaged the stream.
func (f *Feed) Outrank(failed uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if failed > 1 && failed <= f.claim.rank && f.claim.rank&leavingRank == 0 {
		f.setRank(failed - 1)
	}
}

// GiveUp asks the other edges to take over a stream that has lost its source, as a drain does. If the feed gets the
// stream from an origin again, its claim is a new one.
func (f *Feed) GiveUp() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.state == Away {
		f.claim.isGivenUp = true
		f.updateClaim()
	}
}

// Claim returns this edge as a holder of the stream. ok is false if the feed does not claim it.
func (f *Feed) Claim() (self proxy.Holder, ok bool) {
	f.mu.Lock()
	rank := f.claim.rank
	f.mu.Unlock()
	if rank == 0 {
		return self, false
	}
	return proxy.Holder{Edge: f.Directory.Self(), Rank: rank}, true
}

// Holders returns the other edges that claim the stream, the preferred one first.
func (f *Feed) Holders() []proxy.Holder {
	if f.Directory == nil {
		return nil
	}
	return f.Directory.Holders(f.ID())
}

// Holder returns the claim of the named edge, if it has one.
func (f *Feed) Holder(edge string) (h proxy.Holder, ok bool) {
	all := f.Holders()
	if i := slices.IndexFunc(all, func(h proxy.Holder) bool { return h.Edge == edge }); i >= 0 {
		return all[i], true
	}
	return h, false
}

// PreferredHolder returns the edge with the best claim to the stream. ok is false if that is this edge, or none.
func (f *Feed) PreferredHolder() (h proxy.Holder, ok bool) {
	all := f.Holders()
	if self, claims := f.Claim(); len(all) == 0 || claims && self.Precedes(all[0]) {
		return h, false
	}
	return all[0], true
}

// A TransferableOutput is an Output with state that another edge or process should take over before this one exits.
type TransferableOutput interface {
	// AwaitsSuccessor reports whether the output still has such state.
	AwaitsSuccessor() bool
	// Transfer writes the state for this node's new process.
	Transfer(w io.Writer) error
	// WillOutrank reports whether the output stands in for that of a failed edge, and calls Feed.Outrank with its first
	// playlist. If that edge returns sooner, its players then lose no media.
	WillOutrank() bool
}

const (
	// successorTimeout is how long a process that is about to exit waits for its streams to be taken over.
	successorTimeout      = 10 * time.Second
	successorPollInterval = 50 * time.Millisecond
	// sharedTimeout is shorter, since the viewers of the new process wait for that process to join the cluster.
	sharedTimeout = 3 * time.Second
)

// Leave asks the other edges to take over the streams that this edge claims. It waits for those that have viewers or
// are recorded, for successorTimeout at most. The viewers stay connected, and get the streams from the other edges.
func (r *Registry) Leave(ctx context.Context) {
	r.isLeaving.Store(true)
	r.updateClaims()
	r.awaitSuccessors(ctx, func(f *Feed) bool {
		_, claims := f.Claim()
		_, from, _ := f.watchState()
		return f.Directory != nil && (claims && !from.IsInput || f.awaitsSuccessor()) &&
			f.Directory.OwnerOf(f.Path) != ""
	})
}

// LeaveShared is Leave for an upgrade, and for the streams that other edges claim too, because they read the inputs
// themselves. Their claims will outrank that of the new process, so they need the state of the outputs.
func (r *Registry) LeaveShared(ctx context.Context) {
	r.isUpgrading.Store(true)
	r.updateClaims()
	ctx, cancel := context.WithTimeout(ctx, sharedTimeout)
	defer cancel()
	r.awaitSuccessors(ctx, func(f *Feed) bool {
		_, from, _ := f.watchState()
		return from.IsInput && len(f.Holders()) > 0 && f.awaitsSuccessor()
	})
}

func (r *Registry) updateClaims() {
	for _, f := range r.All() {
		f.mu.Lock()
		f.updateClaim()
		f.mu.Unlock()
	}
}

func (r *Registry) awaitSuccessors(ctx context.Context, isPending func(*Feed) bool) {
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	isAwaited := func(f *Feed) bool { return (f.ViewerCount() > 0 || f.IsRecorded()) && isPending(f) }
	for slices.ContainsFunc(r.All(), isAwaited) && proxy.Sleep(ctx, successorPollInterval) {
	}
}

func (f *Feed) awaitsSuccessor() bool {
	o := f.transferable()
	return o != nil && o.AwaitsSuccessor()
}

// transferable returns the feed's TransferableOutput, or nil. There is only one kind of them.
func (f *Feed) transferable() TransferableOutput { return findOutput[TransferableOutput](f) }

// Transferable returns the TransferableOutput of the feed with the given StreamKey.ID, or nil.
func (r *Registry) Transferable(id string) TransferableOutput {
	id = strings.TrimPrefix(id, connectPrefix)
	for i := range id { // a path may contain a question mark too
		if id[i] != '?' {
			continue
		}
		if f := r.Active(StreamKey{id[:i], id[i+1:]}); f != nil {
			return f.transferable()
		}
	}
	return nil
}
