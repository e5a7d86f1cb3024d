package live

import (
	"slices"
	"time"

	"weir/proxy"
)

// An edge that keeps a spare of a stream's HLS and DASH announces that, and is the first to stand in for the packager.
// If the stream is pulled, the oldest spare goes to the origin in place of the path's owner. If every edge claims it,
// the spares take the rank after the packager's. Either way the packager remains the edge with the best claim.

// maxSpares is how many edges keep a spare of one stream.
const maxSpares = 2

func (f *Feed) spareKey() string { return "spare:" + f.ID() }

// AnnounceSpare announces that this edge has a spare, until withdraw is called. The feed must have a Directory.
func (f *Feed) AnnounceSpare() (withdraw func()) {
	rank := uint64(time.Now().UnixMilli())
	f.spareRank.Store(rank)
	end := f.Directory.Announce(f.spareKey(), rank)
	return func() {
		f.spareRank.Store(0)
		end()
	}
}

// RankAsSpare makes the feed's claim, if it has one, follow that of the packager directly.
func (f *Feed) RankAsSpare() {
	f.rankAfterPackager(func(own, packager uint64) uint64 { return min(own, packager+1) })
}

// RankAsRelay undoes RankAsSpare.
func (f *Feed) RankAsRelay() {
	f.rankAfterPackager(func(own, _ uint64) uint64 { return max(own, uint64(time.Now().UnixMilli())) })
}

// rankAfterPackager changes the rank of the feed's claim while another edge has a better one.
func (f *Feed) rankAfterPackager(rank func(own, packager uint64) uint64) {
	packager, ok := f.PreferredHolder()
	f.mu.Lock()
	defer f.mu.Unlock()
	if own := f.claim.rank; ok && own != 0 && own&leavingRank == 0 {
		f.setRank(rank(own, packager.Rank))
	}
}

// Spares returns the edges that announce a spare, this one included, oldest first.
func (f *Feed) Spares() (edges []string) {
	if f.Directory == nil {
		return nil
	}
	self := proxy.Holder{Edge: f.Directory.Self(), Rank: f.spareRank.Load()}
	older := 0
	for _, h := range f.Directory.Holders(f.spareKey()) {
		edges = append(edges, h.Edge)
		if h.Precedes(self) {
			older++
		}
	}
	if self.Rank != 0 {
		edges = slices.Insert(edges, older, self.Edge)
	}
	return edges
}

// MayKeepSpare reports whether this edge could take the stream over, and too few others have a spare.
func (f *Feed) MayKeepSpare() bool {
	if f.Membership == nil || f.IsLeaving() || !f.Membership.CanOwn() {
		return false
	}
	all := f.Spares()
	return len(all) < maxSpares || slices.Contains(all[:maxSpares], f.Directory.Self())
}

// ElectedSpare returns the edge that pulls the stream because no edge that claims it responds, or "" for this one. ok
// is false if that is left to the owner of the path.
func (f *Feed) ElectedSpare() (edge string, ok bool) {
	all := f.Spares()
	if len(all) == 0 || !hasFailedHolder(f.Membership, f.StreamKey) {
		return "", false
	}
	if all[0] == f.Directory.Self() {
		return "", true
	}
	return all[0], true
}
