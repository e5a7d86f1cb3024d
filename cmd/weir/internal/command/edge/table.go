package edge

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/cmd/weir/internal/node/state"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
	"weir/proxy/sys/textfile"
)

// An entryTable holds the sources, the pushes or the ladders of the admin API. configReloader.mu guards it.
type entryTable struct {
	name   string // in messages, and at the start of its keys in the cluster's shared state
	file   state.File
	apply  func() error // puts all entries into effect
	byPath ownEntries
	shared map[string]string // of the whole cluster; they override byPath, and are not in file
	// sharedWindows has the option timeshift of shared sources. The stored format has it under a key of its own.
	sharedWindows map[string]string
}

func newEntryTable(name string, file state.File, apply func() error) *entryTable {
	return &entryTable{name, file, apply, ownEntries{}, map[string]string{}, map[string]string{}}
}

// paths returns the paths of all entries, sorted.
func (t *entryTable) paths() []string {
	paths := slices.AppendSeq(slices.Collect(maps.Keys(t.byPath)), maps.Keys(t.shared))
	slices.Sort(paths)
	return slices.Compact(paths)
}

// target returns the stored value of path, or "".
func (t *entryTable) target(path string) string {
	if target, window := t.shared[path], t.sharedWindows[path]; target != "" && window != "" {
		return source.WithOptions(target, []string{pathrule.Field("timeshift", window)})
	}
	return cmp.Or(t.shared[path], t.byPath[path])
}

// errSourceFileFull rejects a change that would make the -source-file file too large to be read at the next start.
var errSourceFileFull = errors.New("-source-file would exceed its limit of 4 MiB; delete other sources first")

// save replaces the table's file. Without a file, it only checks the size.
func (t *entryTable) save(store *state.Store) error {
	if store.IsDisabled() && t.byPath.maxEncodedSize() <= textfile.SmallLimit {
		return nil
	}
	text := t.byPath.encode()
	if len(text) > textfile.SmallLimit {
		return errSourceFileFull
	}
	return store.Write(t.file, text)
}

// reread returns the entries of the table's file, which may have been edited. The loss of a default file removes none.
func (t *entryTable) reread(store *state.Store) (ownEntries, error) {
	entries := ownEntries{}
	written, err := store.Read(t.file, entries.decode)
	if written.IsZero() && !store.IsExplicit() {
		return t.byPath, err
	}
	return entries, err
}

// ownEntries are the values of one edge by canonical path. Their file has one line PATH=VALUE per entry. For sources,
// that is the syntax of -source.
type ownEntries map[string]string

// decode adds the entries of a file's text. It does not validate the values.
func (e ownEntries) decode(text []byte) error {
	n := 0
	for line := range strings.Lines(string(textfile.Clean(text))) {
		n++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		path, target, _ := strings.Cut(line, "=")
		path, err := proxy.CleanPath(path)
		if err == nil && target == "" {
			err = errors.New("must be PATH=URL")
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
		e[path] = target
	}
	return nil
}

func (e ownEntries) encode() []byte {
	text := append(make([]byte, 0, e.maxEncodedSize()), state.TextHeader...)
	for _, path := range slices.Sorted(maps.Keys(e)) {
		text = append(text, source.Entry(path, e[path])...)
		text = append(text, '\n')
	}
	return text
}

// maxEncodedSize is an upper bound for the length of encode, and far cheaper.
func (e ownEntries) maxEncodedSize() int {
	size := len(state.TextHeader)
	for path, value := range e {
		size += len("%XX")*len(path) + len(value) + len("=\n")
	}
	return size
}

// setOrDelete sets a key of m, or deletes it if value is zero.
func setOrDelete[V comparable](m map[string]V, key string, value V) {
	if value == *new(V) {
		delete(m, key)
	} else {
		m[key] = value
	}
}
