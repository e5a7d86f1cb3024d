package edge

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/api"
	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/source"
	"weir/proxy/textfile"
)

// An entryStore holds the entries of one storedKind. Its file has one line PATH=VALUE per entry. For sources, that is
// the syntax of -source.
type entryStore struct {
	file   string            // empty if entries cannot be added
	byPath map[string]string // values by canonical path
	shared map[string]string // likewise, of the whole cluster; they override byPath, and are not in file
	// sharedWindows has the option timeshift of shared sources. It is kept apart, because an edge of an older release
	// would disable a source with that option.
	sharedWindows map[string]string
}

// sourceFileHeader is the first line of the -source-file file. removeTempFiles also uses it to recognize temporary
// files that older releases left behind.
const sourceFileHeader = "# Sources that came by request. Weir writes this file.\n"

// errSourceFileFull rejects a change that would make the -source-file file too large to be read at the next start.
var errSourceFileFull = errors.New("-source-file would exceed its limit of 4 MiB; delete other sources first")

// readEntries reads the file of a store, which need not exist yet. It does not validate the values.
func readEntries(file string) (entryStore, error) {
	k := entryStore{
		file: file, byPath: map[string]string{}, shared: map[string]string{}, sharedWindows: map[string]string{},
	}
	if file == "" {
		return k, nil
	}
	text, err := textfile.ReadFile(file, textfile.SmallLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return k, nil
	}
	if err != nil {
		return k, fmt.Errorf("-source-file: %w", err)
	}
	return k, k.decode(text)
}

// decode adds the entries of a file's text to the store.
func (s entryStore) decode(text []byte) error {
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
			return fmt.Errorf("-source-file %s: line %d: %w", s.file, n, err)
		}
		s.byPath[path] = target
	}
	return nil
}

func (s entryStore) encode() []byte {
	var b strings.Builder
	b.WriteString(sourceFileHeader)
	for _, path := range slices.Sorted(maps.Keys(s.byPath)) {
		b.WriteString(source.Entry(path, s.byPath[path]) + "\n")
	}
	return []byte(b.String())
}

// maxEncodedSize is an upper bound for the length of encode, and far cheaper.
func (s entryStore) maxEncodedSize() int {
	size := len(sourceFileHeader)
	for path, value := range s.byPath {
		size += len("%XX")*len(path) + len(value) + len("=\n")
	}
	return size
}

// write replaces the store's file atomically. Without a file, it only checks the size.
func (s entryStore) write() error {
	if s.file == "" && s.maxEncodedSize() <= textfile.SmallLimit {
		return nil
	}
	text := s.encode()
	switch {
	case len(text) > textfile.SmallLimit:
		return errSourceFileFull
	case s.file == "":
		return nil
	}
	return replaceFile(s.file, "", text)
}

// replaceFile atomically replaces the file whose name is that of the source file with a suffix.
func replaceFile(sourceFile, suffix string, content []byte) error {
	f, err := os.CreateTemp(filepath.Dir(sourceFile), filepath.Base(sourceFile)+".tmp*") // mode 0600, for the passwords
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // fails after a successful rename
	_, err = f.Write(content)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), sourceFile+suffix)
}

// setOrDelete sets a key of m, or deletes it if value is zero.
func setOrDelete[V comparable](m map[string]V, key string, value V) {
	if value == *new(V) {
		delete(m, key)
	} else {
		m[key] = value
	}
}

// mergeInto returns o with the stored sources added. A source in the configuration wins over a stored one with the same
// path.
func (s entryStore) mergeInto(o passthrough.OriginOptions) passthrough.OriginOptions {
	configured := sourceTargets(o)
	o.Sources = slices.Clone(o.Sources)
	for _, path := range s.paths() {
		if configured[path] == "" {
			o.Sources = append(o.Sources, source.Entry(path, s.target(path)))
		}
	}
	return o
}

// paths returns the paths of all entries, sorted.
func (s entryStore) paths() []string {
	paths := slices.AppendSeq(slices.Collect(maps.Keys(s.byPath)), maps.Keys(s.shared))
	slices.Sort(paths)
	return slices.Compact(paths)
}

// reread returns the store with the entries of next, if that was read from the same file, which may have been edited.
func (s entryStore) reread(next entryStore) entryStore {
	if s.file != "" && next.file == s.file {
		s.byPath = next.byPath
	}
	return s
}

// target returns the stored value of path, or "".
func (s entryStore) target(path string) string {
	if target, window := s.shared[path], s.sharedWindows[path]; target != "" && window != "" {
		return source.WithOptions(target, []string{source.Option("timeshift", window)})
	}
	return cmp.Or(s.shared[path], s.byPath[path])
}

// sourceTargets returns the URL and options of each source in o, by canonical path.
func sourceTargets(o passthrough.OriginOptions) map[string]string {
	targets := make(map[string]string, len(o.Sources))
	for _, s := range o.Sources {
		path, target, _ := strings.Cut(s, "=")
		if path, err := proxy.CleanPath(path); err == nil {
			targets[path] = target
		}
	}
	return targets
}

// applySources puts the configured and the stored sources into effect. A source that is invalid now disables only
// itself: a file that it names may be gone, or it may need a later release. r.mu must be held.
func (r *configReloader) applySources(configured passthrough.OriginOptions, stored entryStore) error {
	o := stored.mergeInto(configured)
	targets, disabled := sourceTargets(o), map[string]api.DisabledSource{}
	if r.origins.Configure(o) != nil {
		o.Sources = slices.DeleteFunc(o.Sources, func(entry string) bool {
			path, target, _ := strings.Cut(entry, "=")
			path, _ = proxy.CleanPath(path) // it has been validated
			err := passthrough.ValidateSource(entry)
			if err != nil {
				disabled[path] = r.describeDisabled(path, target, err)
			}
			return err != nil
		})
		if err := r.origins.Configure(o); err != nil {
			return err
		}
	}
	r.configured, r.fixedSources, r.storedSources = configured, sourceTargets(configured), stored
	r.disabled.Store(&disabled)
	r.unstable = map[string]bool{}
	for path, target := range targets {
		setOrDelete(r.unstable, path, disabled[path].Target != "" || isFileTarget(target))
	}
	return nil
}

// applySource is applySources after a change of the stored source at one path. Of the others, it looks only at those
// that come and go with a file. r.mu must be held.
func (r *configReloader) applySource(changed string) {
	disabled := map[string]api.DisabledSource{}
	r.unstable[changed] = true
	for path := range r.unstable {
		target := cmp.Or(r.fixedSources[path], r.storedSources.target(path))
		isLater := func(other string) bool { // in the order of mergeInto
			return r.fixedSources[other] == "" && (other > path || r.fixedSources[path] != "")
		}
		err := r.origins.SetSource(path, target, isLater)
		if err != nil {
			disabled[path] = r.describeDisabled(path, target, err)
			r.origins.SetSource(path, "", isLater) //nolint:errcheck // a removal cannot fail
		}
		setOrDelete(r.unstable, path, err != nil || isFileTarget(target))
	}
	r.disabled.Store(&disabled)
}

func isFileTarget(target string) bool {
	return filepath.IsAbs(target) || strings.HasPrefix(target, "file:")
}

// describeDisabled returns the state of a source that is invalid. It logs a new error.
func (r *configReloader) describeDisabled(path, target string, err error) api.DisabledSource {
	if s := r.DisabledSources()[path]; s.Target == target && s.Error == err.Error() {
		return s
	}
	r.log.Warn("source disabled", zap.String("path", path), zap.Error(err))
	return api.DisabledSource{Target: target, Error: err.Error(), Since: time.Now()}
}

// currentTarget returns the target of the configured or stored source at path, even if it is disabled, or "".
func (r *configReloader) currentTarget(path string) string {
	if s, ok := r.DisabledSources()[path]; ok || r.origins.IsListed(path) {
		return s.Target
	}
	return r.origins.SourceTarget(path)
}

// hasInitialSource reports whether path has the source that it had at startup, or still has none.
func (r *configReloader) hasInitialSource(path string) bool {
	return r.currentTarget(path) == r.initial[path]
}

// removeTempFiles deletes the copies of the source file, passwords included, that a crash during a write left behind.
// No other process may be writing the file.
func removeTempFiles(file string, log *zap.Logger) {
	if file == "" {
		return
	}
	entries, _ := os.ReadDir(filepath.Dir(file)) // the directory need not exist yet
	for _, e := range entries {
		name := filepath.Join(filepath.Dir(file), e.Name())
		suffix, ok := strings.CutPrefix(e.Name(), filepath.Base(file)+".")
		if !ok || !e.Type().IsRegular() || !isTempFile(name, suffix) {
			continue
		}
		if err := os.Remove(name); err != nil {
			log.Warn("cannot remove a temporary file that may hold passwords; delete it by hand", zap.Error(err))
		}
	}
}

// isTempFile reports whether name, which has the form SOURCEFILE.suffix, is a temporary file that Weir wrote. The
// suffix is "tmp" and a random number, or only the number in older releases. An operator's backup may also end in a
// number and must be kept. A file counts as a backup if the number is short, a date or a recent Unix time, or if the
// content lacks sourceFileHeader.
func isTempFile(name, suffix string) bool {
	digits, isMarked := strings.CutPrefix(suffix, "tmp")
	n, err := strconv.ParseUint(digits, 10, 32)
	if err != nil || isMarked {
		return err == nil
	}
	info, err := os.Stat(name)
	if err != nil {
		return false
	}
	isRecent := func(t time.Time) bool { return t.Sub(info.ModTime()).Abs() < 31*24*time.Hour }
	if n < 1e6 || isRecent(time.Unix(int64(n), 0)) {
		return false
	}
	for _, layout := range []string{"20060102", "2006010215", "0601021504", "02012006", "01022006"} {
		if t, err := time.Parse(layout, digits); err == nil && t.Year() >= 2020 &&
			t.Before(time.Now().AddDate(0, 0, 2)) {
			return false
		}
	}
	text, err := textfile.ReadFile(name, textfile.SmallLimit)
	return err == nil && (len(text) == 0 || strings.HasPrefix(string(text), sourceFileHeader))
}
