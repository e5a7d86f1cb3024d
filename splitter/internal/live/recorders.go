package live

import (
	"maps"
	"slices"
	"time"

	"weir/proxy"
)

// reclaimTimeout is how long the new process of an upgrade may take to join the cluster and claim a stream again.
const reclaimTimeout = 4 * time.Second

// otherRecorders tracks which streams other edges record. An edge's claims vanish for a moment in its upgrade. Taking
// its streams then would open a second session at their sources, and restart their playlists.
type otherRecorders struct {
	reg       *Registry
	claimedAt map[string]time.Time // by path: when a claim was last seen
}

// exclude removes the paths that another edge records.
func (o *otherRecorders) exclude(paths []string) []string {
	maps.DeleteFunc(o.claimedAt, func(_ string, at time.Time) bool { return time.Since(at) > reclaimTimeout })
	return slices.DeleteFunc(paths, o.has)
}

// has reports whether another edge has the best claim to the stream at path, or may be about to renew it.
func (o *otherRecorders) has(path string) bool {
	k := StreamKey{Path: path}
	if f := o.reg.lookup(k); f != nil {
		h, ok := f.PreferredHolder()
		return ok && !IsLeaving(h)
	}
	directory := o.reg.cfg.Neighbors.Directory
	if directory == nil {
		return false
	}
	if holders := directory.Holders(k.ID()); len(holders) > 0 {
		o.claimedAt[path] = time.Now()
		return !IsLeaving(holders[0])
	}
	_, wasClaimed := o.claimedAt[path]
	return wasClaimed && !hasFailedHolder(o.reg.cfg.Neighbors.Membership, k)
}

// hasFailedHolder is for a stream that no responding edge claims.
func hasFailedHolder(m proxy.Membership, k StreamKey) bool {
	return m != nil && len(m.AllHolders(k.ID())) > 0
}
