package edge

import (
	"context"
	"encoding/json"
	"fmt"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
	"weir/proxy/monitor/alert"
)

// A storedKind is one kind of entry that the admin API changes. An edge has entries of its own in one file, and gets
// those of the cluster from the shared state.
type storedKind struct {
	file        state.File
	load        func(content []byte) error       // puts the entries of the file into effect
	applyShared func(changed []replicated.Entry) // ignores the entries of other kinds
}

func (n *Node) kinds() []storedKind {
	all := []storedKind{
		{state.Bans, fromJSON(n.admission.UpdateBans), n.applySharedBans},
		{state.Tokens, fromJSON(n.admission.MergeTokens), n.applySharedTokens},
		{state.Drains, fromJSON(n.reloader.origins.UpdateSharedDrains), n.applySharedDrains},
		{state.Playlists, fromJSON(n.reloader.origins.PlaylistOffsets().Merge), n.applySharedOffsets},
	}
	for _, t := range n.reloader.tables() {
		all = append(all, storedKind{
			t.file,
			func(content []byte) error { return n.reloader.load(t, content) },
			func(changed []replicated.Entry) { n.reloader.applyShared(t, changed) },
		})
	}
	return all
}

// openStore returns the store of -source-file, or else the default one.
func (c *Config) openStore(log *zap.Logger) (*state.Store, error) {
	if !c.hasDefaultStore || c.Source("source-file") != "" {
		return state.At(c.sourceFile), nil
	}
	viewers := []string{c.Front.HTTP, c.Front.RTSP, c.Front.HTTPS, c.Front.RTSPS}
	return state.OpenDefault(c.admin.Addr, viewers, c.inherited, log)
}

// load puts the file of a kind into effect, except for what the cluster has deleted since it was written.
func (n *Node) load(k storedKind) error {
	written, err := n.store.Read(k.file, k.load)
	if n.shared != nil && !written.IsZero() {
		k.applyShared(n.shared.DeletedSince(written))
	}
	return err
}

// applyShared puts changes of the shared state into effect. It ignores the keys of later releases.
func (n *Node) applyShared(changed []replicated.Entry) {
	for _, k := range n.kinds() {
		k.applyShared(changed)
	}
}

// fromJSON returns a function that decodes the argument of apply.
func fromJSON[T any](apply func(T)) func([]byte) error {
	return func(content []byte) error {
		var v T
		if err := json.Unmarshal(content, &v); err != nil {
			return err
		}
		apply(v)
		return nil
	}
}

// saveMap stores m as JSON. An empty map has no file.
func saveMap[K comparable, V any](store *state.Store, f state.File, m map[K]V) error {
	if len(m) == 0 {
		return store.Write(f, nil)
	}
	content, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return store.Write(f, content)
}

// syncMap sends a map to the older processes with a request, and stores it.
func syncMap[K comparable, V any](n *Node, current func() map[K]V, request string, f state.File) error {
	if !n.isRestored {
		return nil
	}
	n.syncMu.Lock()
	defer n.syncMu.Unlock()
	m := current()
	for _, p := range n.older {
		callProcess[struct{}](context.Background(), p, request, m)
	}
	if err := saveMap(n.store, f, m); err != nil {
		return fmt.Errorf("the change is in effect, but cannot be stored: %w", err)
	}
	return nil
}

// configAlerts reports a failed reload, disabled sources, and changes of the admin API that a restart would undo.
func (n *Node) configAlerts() (all []api.Alert) {
	r := n.reloader
	if a := r.failure.Load(); a != nil {
		all = append(all, *a)
	}
	for path, d := range r.DisabledSources() {
		all = append(all, api.Alert{
			Kind: alert.SourceDisabled, Path: path, Message: "the source is disabled", Error: d.Error, Since: d.Since,
		})
	}
	if !n.store.IsOff() {
		return all
	}
	r.mu.Lock()
	unsaved := len(r.storedSources.byPath) + len(r.storedPushes.byPath) + len(r.storedLadders.byPath)
	r.mu.Unlock()
	if n.shared == nil {
		unsaved += len(r.origins.SharedDrains())
	}
	for _, t := range n.admission.Tokens() {
		if t.Revoked && n.shared == nil {
			unsaved++
		}
	}
	if unsaved > 0 {
		all = append(all, api.Alert{Kind: alert.StateUnsaved, Message: fmt.Sprintf(
			"a restart would lose %d of the sources, pushes, ladders, drains and revocations; "+
				"to save them, set source-file in the configuration and run weir upgrade", unsaved)})
	}
	return all
}
