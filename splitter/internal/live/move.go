package live

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"weir/proxy"
)

// At a drain or an upgrade, another edge or process takes a pull over. It opens its session at the source beside the
// old one, so that the move neither loses nor repeats a frame. An exclusive source allows no second session. The feed
// that has the first one therefore releases it, before any other edge or process is asked to dial.

// ExclusiveHeader, in another edge's DESCRIBE, passes HasExclusiveSource on.
const ExclusiveHeader = "Weir-Exclusive"

const (
	// maxExclusive limits the paths that are remembered by MarkExclusive.
	maxExclusive = 4096
	// exclusiveTimeout is how long exclusive sources may delay the moves of all others.
	exclusiveTimeout    = 2 * time.Second
	releasePollInterval = 10 * time.Millisecond
)

// A release is a feed's state in ReleaseExclusive.
type release struct {
	isExclusive atomic.Pointer[func() bool] // see SetExclusiveFunc
	isDue       atomic.Bool
}

// MarkExclusive records that the feed's source has refused a second session, or dropped the first.
func (f *Feed) MarkExclusive() { f.reg.exclusive.Add(f.Path, struct{}{}) }

// HasExclusiveSource reports whether MarkExclusive has been called for the path, here or at the pull's previous owner.
func (f *Feed) HasExclusiveSource() bool {
	_, ok := f.reg.exclusive.Get(f.Path)
	return ok
}

// SetExclusiveFunc sets the function that reports whether the feed's current session is at an exclusive source.
func (f *Feed) SetExclusiveFunc(isExclusive func() bool) { f.release.isExclusive.Store(&isExclusive) }

// MustRelease reports whether the feed must close its session at the source, and get the stream from its next owner.
func (f *Feed) MustRelease() bool {
	return f.release.isDue.Load() && (f.Successor() != nil || !f.reg.isUpgrading.Load())
}

// HasOtherOwner reports whether another edge would start a pull of the feed's path.
func (f *Feed) HasOtherOwner() bool { return f.Directory != nil && f.Directory.OwnerOf(f.Path) != "" }

// ReleaseExclusive closes the sessions at exclusive sources. It precedes Leave, and the new process's moves in an
// upgrade. It judges all feeds before the first one releases, since that would make room below an origin's max.
func (r *Registry) ReleaseExclusive(ctx context.Context) {
	isUpgrade := r.isUpgrading.Load()
	var due []*Feed
	for _, f := range r.All() {
		isExclusive := f.release.isExclusive.Load()
		if isExclusive != nil && (*isExclusive)() && (isUpgrade || f.HasOtherOwner()) {
			due = append(due, f)
		}
	}
	for _, f := range due {
		f.release.isDue.Store(true)
	}
	isPending := (*Feed).IsPulledFromOrigin
	if isUpgrade { // this process must not exit before it has sent ExclusiveHeader
		isPending = func(f *Feed) bool { return f.Peer() == "" && f.State() != Ended }
	}
	ctx, cancel := context.WithTimeout(ctx, exclusiveTimeout)
	defer cancel()
	for slices.ContainsFunc(due, isPending) && proxy.Sleep(ctx, releasePollInterval) {
	}
}

// NeedsExactMove reports whether a change of the feed's source is worth an attempt at an exact move even where that may
// fail. A recording would keep a flaw. A ladder would fail over during a gap, and each repeat would shift its lip sync.
func (f *Feed) NeedsExactMove() bool { return f.IsRecorded() || f.isMember() }

// AwaitNewProcess waits until the new process of an upgrade has taken over the state of the outputs that have viewers
// or are recorded, and has its own sessions at the sources. It waits for successorTimeout at most.
func (r *Registry) AwaitNewProcess(ctx context.Context) {
	isNewProcess := func(v Viewer) bool { return v.Status().Transport == "tcp" } // all other connections have ended
	r.awaitSuccessors(ctx, func(f *Feed) bool {
		successor := f.Successor() // nil until it has introduced itself
		willMove := f.IsPulledFromOrigin() && (successor == nil || successor.SuccessorMovesAll())
		willMove = willMove || f.NeedsExactMove()
		return f.awaitsSuccessor() || (willMove && slices.ContainsFunc(f.Viewers(), isNewProcess))
	})
}
