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

	"weir/cmd/weir/internal/node/replicated"
	"weir/proxy"
	"weir/proxy/config/source"
)

func (r *configReloader) tables() []*entryTable {
	return []*entryTable{r.storedSources, r.storedPushes, r.storedLadders}
}

// load applies the content of a table's file.
func (r *configReloader) load(t *entryTable, content []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := t.byPath.decode(content); err != nil {
		return err
	}
	return t.apply()
}

// rereadTables replaces the edge's own entries with those in the files, if all are valid. r.mu must be held.
func (r *configReloader) rereadTables() (err error) {
	read := map[*entryTable]ownEntries{}
	for _, t := range r.tables() {
		if read[t], err = t.reread(r.store); err != nil {
			return err
		}
	}
	for t, entries := range read {
		t.byPath = entries
	}
	return nil
}

// sharedKey returns the key of an entry in the cluster. Its path is escaped, because JSON cannot carry every byte.
func sharedKey(kind, path string) string { return kind + " " + (&url.URL{Path: path}).EscapedPath() }

// windowSuffix follows the name of a table in the keys of entryTable.sharedWindows.
const windowSuffix = "-timeshift"

// share sets an entry in the whole cluster.
func (r *configReloader) share(t *entryTable, path, value string) error {
	var window string
	if t == r.storedSources {
		value, window = source.CutTimeshift(value)
	}
	if key := sharedKey(t.name+windowSuffix, path); window != "" || r.shared.Has(key) {
		if err := r.shared.Set(key, window, time.Time{}); err != nil {
			return err
		}
	}
	return r.shared.Set(sharedKey(t.name, path), value, time.Time{})
}

// change saves and applies an entry, or removes it if value is empty. The change is made in the whole cluster if
// toCluster is set, or if the entry is already shared.
func (r *configReloader) change(t *entryTable, path, value string, toCluster bool) error {
	r.mu.Lock()
	isShared, isLocal := t.shared[path] != "", t.byPath[path] != ""
	r.mu.Unlock()
	if !toCluster && !isShared {
		return r.changeLocally(t, path, value)
	}
	if !utf8.ValidString(value) {
		return fmt.Errorf("%w: not UTF-8", errInvalidSource)
	}
	if err := r.share(t, path, value); err != nil || !isLocal {
		return err
	}
	return r.changeLocally(t, path, "") // the shared one replaces it
}

// changeLocally saves a change in the edge's own file, if it has one, and then applies it.
func (r *configReloader) changeLocally(t *entryTable, path, value string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := t.byPath[path]
	setOrDelete(t.byPath, path, value)
	if err := t.save(r.store); err != nil {
		setOrDelete(t.byPath, path, old)
		t.save(r.store) // withdraws the write, and probably fails too
		return fmt.Errorf("store the %s: %w", t.name, err)
	}
	if err := r.applyChanges(t, path); err != nil {
		return err
	}
	r.log.Info(t.name+" changed through the admin API", zap.String("path", path), zap.Bool("removed", value == ""))
	return nil
}

// maxSingleChanges is how many sources are applied one by one rather than together with all others.
const maxSingleChanges = 16

// applyChanges puts a table into effect, after its entries at paths have changed. r.mu must be held.
func (r *configReloader) applyChanges(t *entryTable, paths ...string) error {
	if t != r.storedSources || len(paths) > maxSingleChanges {
		return t.apply()
	}
	for _, path := range paths {
		r.applySource(path)
	}
	return nil
}

// exportUnsaved returns the edge's own entries by the name of their table, unless they are in -source-file. The next
// process may be unable to find a default file: it may have another address.
func (r *configReloader) exportUnsaved() map[string][]byte {
	if r.store.IsExplicit() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	unsaved := map[string][]byte{}
	for _, t := range r.tables() {
		entries, _ := t.reread(r.store) // a crashed successor may have written; an error leaves the entries in memory
		unsaved[t.name] = entries.encode()
	}
	return unsaved
}

// importUnsaved applies and saves what the old process of an upgrade has exported of a table. That replaces the entries
// of a file that it has read too, and adds to those of any other.
func (r *configReloader) importUnsaved(t *entryTable, handed upgradeHandoffState) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	text, isExported := handed.Unsaved[t.name]
	entries := maps.Clone(t.byPath)
	if isExported && handed.StateFile == r.store.Path() {
		clear(entries)
	}
	if err := entries.decode(text); err != nil || maps.Equal(entries, t.byPath) {
		return err
	}
	t.byPath = entries
	if err := t.save(r.store); err != nil && r.store.IsExplicit() { // a default store has an alert
		return err
	}
	return t.apply()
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

// applyShared puts into effect those changes of the cluster's shared state that belong to a table. A deletion also
// removes the edge's own entry at that path, which would otherwise take the place of the deleted one.
func (r *configReloader) applyShared(t *entryTable, changed []replicated.Entry) {
	values, windows := valuesOf(t.name, changed), valuesOf(t.name+windowSuffix, changed)
	if len(values)+len(windows) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	var paths []string
	own := len(t.byPath)
	for path, value := range values {
		setOrDelete(t.shared, path, value)
		if value == "" {
			delete(t.byPath, path)
		}
		paths = append(paths, path)
	}
	for path, window := range windows {
		setOrDelete(t.sharedWindows, path, window)
		paths = append(paths, path)
	}
	err := r.applyChanges(t, paths...)
	if len(t.byPath) < own {
		err = errors.Join(err, t.save(r.store))
	}
	if err != nil {
		r.log.Error("cannot apply a change of the cluster", zap.String("kind", t.name), zap.Error(err))
		return
	}
	r.log.Info("shared state of the cluster changed", zap.String("kind", t.name), zap.Int("changed", len(values)),
		zap.Int("entries", len(t.shared)))
}
