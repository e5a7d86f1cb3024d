package edge

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"time"
	"unicode/utf8"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/api"
	"weir/cmd/weir/internal/replicated"
	"weir/proxy"
	"weir/proxy/source"
)

// A storedKind is one kind of entry that the admin API stores, in the cluster or at this edge.
type storedKind struct {
	name    string                 // in messages, and at the start of its keys in the cluster's shared state
	current *entryStore            // guarded by configReloader.mu
	apply   func(entryStore) error // puts a store into effect, and makes it current; configReloader.mu must be held
}

func (r *configReloader) sourceKind() storedKind {
	return storedKind{"source", &r.storedSources, func(s entryStore) error { return r.applySources(r.configured, s) }}
}

func (r *configReloader) pushKind() storedKind {
	return storedKind{"push", &r.storedPushes, r.applyPushes}
}

func (r *configReloader) ladderKind() storedKind {
	return storedKind{"ladder", &r.storedLadders, r.applyLadders}
}

func (r *configReloader) kinds() []storedKind {
	return []storedKind{r.sourceKind(), r.pushKind(), r.ladderKind()}
}

// readBeside reads the store in the file whose name is that of -source-file with a suffix. It need not exist yet.
func readBeside(sourceFile, suffix string) (entryStore, error) {
	if sourceFile == "" {
		return readEntries("")
	}
	return readEntries(sourceFile + suffix)
}

// sharedKey returns the key of an entry in the cluster. Its path is escaped, because JSON cannot carry every byte.
func sharedKey(kind, path string) string { return kind + " " + (&url.URL{Path: path}).EscapedPath() }

// windowSuffix follows the name of a kind in the keys of entryStore.sharedWindows.
const windowSuffix = "-timeshift"

// share sets an entry in the whole cluster.
func (r *configReloader) share(k storedKind, path, value string) error {
	var window string
	if k.current == &r.storedSources {
		value, window = source.CutTimeshift(value)
	}
	if key := sharedKey(k.name+windowSuffix, path); window != "" || r.shared.Has(key) {
		if err := r.shared.Set(key, window, time.Time{}); err != nil {
			return err
		}
	}
	return r.shared.Set(sharedKey(k.name, path), value, time.Time{})
}

// store saves and applies an entry, or removes it if value is empty. The change is made in the whole cluster if
// toCluster is set, or if the entry is already shared.
func (r *configReloader) store(k storedKind, path, value string, toCluster bool) error {
	r.mu.Lock()
	isShared, isLocal := k.current.shared[path] != "", k.current.byPath[path] != ""
	r.mu.Unlock()
	if !toCluster && !isShared {
		return r.storeLocally(k, path, value)
	}
	if !utf8.ValidString(value) {
		return fmt.Errorf("%w: not UTF-8", errInvalidSource)
	}
	if err := r.share(k, path, value); err != nil || !isLocal {
		return err
	}
	return r.storeLocally(k, path, "") // or it would return when the shared one is deleted
}

// storeLocally saves a change in the edge's own file, if it has one, and then applies it.
func (r *configReloader) storeLocally(k storedKind, path, value string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := k.current.byPath[path]
	setOrDelete(k.current.byPath, path, value)
	if err := k.current.write(); err != nil {
		setOrDelete(k.current.byPath, path, old)
		return fmt.Errorf("store the %s: %w", k.name, err)
	}
	if err := r.applyChanges(k, path); err != nil {
		return err
	}
	r.log.Info(k.name+" changed through the admin API", zap.String("path", path), zap.Bool("removed", value == ""))
	return nil
}

// maxSingleChanges is how many sources are applied one by one rather than together with all others.
const maxSingleChanges = 16

// applyChanges puts the store of a kind into effect, after its entries at paths have changed. r.mu must be held.
func (r *configReloader) applyChanges(k storedKind, paths ...string) error {
	if k.current != &r.storedSources || len(paths) > maxSingleChanges {
		return k.apply(*k.current)
	}
	for _, path := range paths {
		r.applySource(path)
	}
	return nil
}

// exportUnsaved returns the entries that are in no file, encoded and by the name of their kind.
func (r *configReloader) exportUnsaved() map[string][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.storedSources.file != "" {
		return nil
	}
	unsaved := map[string][]byte{}
	for _, k := range r.kinds() {
		unsaved[k.name] = k.current.encode()
	}
	return unsaved
}

// importUnsaved adds what the old process of an upgrade has exported of one kind, and saves it if it can.
func (r *configReloader) importUnsaved(k storedKind, unsaved map[string][]byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(unsaved[k.name]) <= len(sourceFileHeader) {
		return nil
	}
	next := *k.current
	next.byPath = maps.Clone(next.byPath)
	if err := next.decode(unsaved[k.name]); err != nil {
		return err
	}
	return errors.Join(next.write(), k.apply(next))
}

// configAlerts reports a failed reload, disabled sources, and changes of the admin API that a restart would undo.
func (n *Node) configAlerts() (all []api.Alert) {
	r := n.reloader
	if a := r.failure.Load(); a != nil {
		all = append(all, *a)
	}
	for path, d := range r.DisabledSources() {
		all = append(all, api.Alert{Path: path, Message: "the source is disabled", Error: d.Error, Since: d.Since})
	}
	if n.sourceFile != "" {
		return all
	}
	r.mu.Lock()
	unsaved := len(r.storedSources.byPath) + len(r.storedPushes.byPath) + len(r.storedLadders.byPath)
	r.mu.Unlock()
	for _, t := range n.admission.Tokens() {
		if t.Revoked && n.shared == nil {
			unsaved++
		}
	}
	if unsaved > 0 {
		all = append(all, api.Alert{Message: fmt.Sprintf("a restart would lose %d of the sources, pushes, ladders and "+
			"revocations; to save them, set source-file in the configuration and run weir upgrade", unsaved)})
	}
	return all
}

// valuesOf returns the values of one kind among the entries of the shared state, by path.
func valuesOf(kind string, entries []replicated.Entry) map[string]string {
	values := map[string]string{}
	for _, e := range entries {
		if text, ok := strings.CutPrefix(e.Key, kind+" "); ok {
			if path, err := proxy.CleanPath(text); err == nil {
				values[path] = e.Value
			}
		}
	}
	return values
}

// applyShared puts into effect those changes of the cluster's shared state that are of one kind.
func (r *configReloader) applyShared(k storedKind, changed []replicated.Entry) {
	values, windows := valuesOf(k.name, changed), valuesOf(k.name+windowSuffix, changed)
	if len(values)+len(windows) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var paths []string
	for path, value := range values {
		setOrDelete(k.current.shared, path, value)
		paths = append(paths, path)
	}
	for path, window := range windows {
		setOrDelete(k.current.sharedWindows, path, window)
		paths = append(paths, path)
	}
	if err := r.applyChanges(k, paths...); err != nil {
		r.log.Error("cannot apply a change of the cluster", zap.String("kind", k.name), zap.Error(err))
		return
	}
	r.log.Info("shared state of the cluster changed", zap.String("kind", k.name), zap.Int("changed", len(values)),
		zap.Int("entries", len(k.current.shared)))
}
