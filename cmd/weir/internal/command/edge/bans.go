package edge

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
)

// banKeyPrefix and the address prefix are the key of a ban in the cluster's shared state.
const banKeyPrefix = "ban "

// A banSet holds the expiry times of manual bans. Its JSON form is stored, and shared with other releases.
type banSet = map[netip.Prefix]time.Time

// syncBans follows each change of the manual bans.
func (n *Node) syncBans() error {
	return syncMap(n, n.admission.ManualBans, setBansRequest, state.Bans)
}

// syncBan is like syncBans if only the ban of p has changed. A new ban usually takes constant time.
func (n *Node) syncBan(p netip.Prefix) error {
	if n.appendBan(p) {
		return nil
	}
	return n.syncBans()
}

func (n *Node) appendBan(p netip.Prefix) bool {
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	until, isBanned := n.admission.ManualBan(p)
	if !isBanned || len(n.older.running()) > 0 { // they take only whole sets
		return false
	}
	object, err := json.MarshalIndent(banSet{p: until}, "", "  ")
	return n.store.IsDisabled() || (err == nil && n.store.Extend(state.Bans, object))
}

// replaceBans makes bans the only manual bans, and disconnects their viewers.
func (n *Node) replaceBans(bans banSet) {
	changes := banSet{}
	for p := range n.admission.ManualBans() {
		changes[p] = time.Time{} // lifted, unless bans has it
	}
	maps.Copy(changes, bans)
	n.admission.UpdateBans(changes)
}

// applySharedBans applies the bans among the changed entries.
func (n *Node) applySharedBans(changed []replicated.Entry) {
	bans := banSet{}
	for _, e := range changed {
		if text, ok := strings.CutPrefix(e.Key, banKeyPrefix); ok {
			if p, err := netip.ParsePrefix(text); err == nil {
				bans[p] = time.UnixMilli(e.Expires) // long past if it was deleted
			}
		}
	}
	if len(bans) == 0 {
		return
	}
	n.admission.UpdateBans(bans)
	if len(bans) == 1 && n.appendBan(slices.Collect(maps.Keys(bans))[0]) {
		return
	}
	if err := n.syncBans(); err != nil {
		n.log.Warn("cannot store the bans of this edge", zap.Error(err))
	}
}

// sharedBans stores the bans of the admin API in the cluster's shared state.
type sharedBans struct{ shared *replicated.Map }

// Ban implements api.BanStore.
func (b sharedBans) Ban(p netip.Prefix, until time.Time) error {
	return sourceProblem(b.shared.Set(banKeyPrefix+p.String(), "operator", until))
}

// Lift implements api.BanStore.
func (b sharedBans) Lift(p netip.Prefix) (wasBanned bool, err error) {
	key := banKeyPrefix + p.String()
	if !b.shared.Has(key) {
		return false, nil
	}
	return true, sourceProblem(b.shared.Set(key, "", time.Time{}))
}
