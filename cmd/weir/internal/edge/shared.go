package edge

import (
	"net/netip"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/replicated"
	"weir/proxy/admin"
)

// banKeyPrefix and the address prefix are the key of a ban in the cluster's shared state.
const banKeyPrefix = "ban "

const (
	// sharedFileSuffix follows the name of -source-file in the name of the file that stores the shared state.
	sharedFileSuffix = ".cluster"
	maxSharedFile    = 64 << 20 // bytes, of each file beside -source-file
)

// addSharedState adds the sources, pushes, ladders and bans that all edges of a cluster share. It needs keys, with
// which the edges authenticate.
func (n *Node) addSharedState(c *Config) error {
	if n.Peers == nil || c.cluster.KeyFile == "" {
		return nil
	}
	cfg := replicated.Config{
		Cluster: n.Peers, Initial: n.handed.Shared, IsInherited: c.inherited.IsSuccessor(), Apply: n.applyShared,
		IsSeedless: len(c.cluster.Join) == 0, Log: n.log,
	}
	if n.sourceFile != "" {
		cfg.Save = func(all []replicated.Entry) error {
			return replaceFile(n.sourceFile, sharedFileSuffix, replicated.Encode(all))
		}
	}
	if !cfg.IsInherited { // otherwise the old process may still be writing
		saved, err := readShared(n.sourceFile)
		if err != nil {
			return err
		}
		cfg.Initial = saved
	}
	n.shared = replicated.New(cfg)
	n.reloader.shared = n.shared
	n.Parts = append(n.Parts, admin.NamedPart{Name: "shared", Part: n.shared})
	return nil
}

// mergeSavedShared merges the shared state that another process of this node has saved.
func (n *Node) mergeSavedShared() error {
	if n.shared == nil {
		return nil
	}
	saved, err := readShared(n.sourceFile)
	if err != nil {
		return err
	}
	return n.shared.Merge(saved)
}

// readShared reads the saved shared state, which need not exist yet.
func readShared(sourceFile string) (entries []replicated.Entry, err error) {
	err = loadFile(sourceFile, sharedFileSuffix, func(text []byte) (err error) {
		entries, err = replicated.Decode(text)
		return err
	})
	return entries, err
}

// applyShared puts changes of the shared state into effect. It ignores the keys of later releases.
func (n *Node) applyShared(changed []replicated.Entry) {
	bans := banSet{}
	for _, e := range changed {
		if text, ok := strings.CutPrefix(e.Key, banKeyPrefix); ok {
			if p, err := netip.ParsePrefix(text); err == nil {
				bans[p] = time.UnixMilli(e.Expires) // long past if it was deleted
			}
		}
	}
	if len(bans) > 0 {
		n.applySharedBans(bans)
	}
	n.applySharedTokens(changed)
	for _, k := range n.reloader.kinds() {
		n.reloader.applyShared(k, changed)
	}
}

func (n *Node) applySharedBans(bans banSet) {
	n.admission.UpdateBans(bans)
	if n.shared == nil { // these are the initial entries, which restoreState has yet to complete
		return
	}
	if err := n.bans.sync(); err != nil {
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
