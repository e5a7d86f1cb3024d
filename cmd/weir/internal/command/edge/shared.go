package edge

import (
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
	"weir/proxy/server/admin"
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
	if !n.store.IsDisabled() {
		cfg.Save = func(encoded []byte) error { return n.store.Write(state.Cluster, encoded) }
		cfg.SaveOutdated = func(encoded []byte) error { return n.store.Write(state.Outdated, encoded) }
	}
	n.shared = replicated.New(cfg)
	n.reloader.shared = n.shared
	n.Parts = append(n.Parts, admin.NamedPart{Name: "shared", Part: n.shared})
	if cfg.IsInherited { // the old process may still be writing
		return nil
	}
	return n.restoreShared()
}

// restoreShared merges the shared state that an earlier process has saved.
func (n *Node) restoreShared() error {
	if n.shared == nil {
		return nil
	}
	var saved []replicated.Entry
	written, err := n.store.Read(state.Cluster, func(content []byte) (err error) {
		saved, err = replicated.Decode(content)
		return err
	})
	if err != nil {
		return err
	}
	return n.shared.Restore(saved, written)
}
