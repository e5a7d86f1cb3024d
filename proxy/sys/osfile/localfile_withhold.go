package osfile

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
)

// withheld has what no folder serves. It belongs to the process, as the files do, so that no caller of OpenPublic can
// lack it. Nothing is removed, because a key file that a reload has replaced is still secret.
var withheld struct {
	mu  sync.Mutex                      // serializes changes
	all atomic.Pointer[map[secret]bool] // replaced, never modified
}

// A secret is the entry of a directory that has the given name. With isPattern, one * in name stands for any text.
type secret struct {
	dir, name string
	isPattern bool
}

// Withhold makes OpenPublic refuse a file under any of its names, or the files below a directory within a folder. The
// file need not exist yet, and may be replaced. An empty name is ignored.
func Withhold(name string) {
	if name != "" {
		name, _ = filepath.Abs(name) // if this fails, so does reading the file
		add(secret{filepath.Dir(name), filepath.Base(name), false})
	}
}

// WithholdMatching is like Withhold for the files in dir that match a pattern with at most one *. It does not find
// their hard links or the targets of symbolic links, and so costs other files no system call.
func WithholdMatching(dir string, patterns ...string) {
	for _, pattern := range patterns {
		add(secret{dir, pattern, true})
	}
}

func add(s secret) {
	withheld.mu.Lock()
	defer withheld.mu.Unlock()
	all := map[secret]bool{s: true}
	maps.Copy(all, secrets())
	withheld.all.Store(&all)
}

func secrets() map[secret]bool {
	if all := withheld.all.Load(); all != nil {
		return *all
	}
	return nil
}

// isWithheld reports whether the file that was opened as name in dir is a secret. target is name without symbolic
// links. Names are compared too, because the secret may have been replaced since the file was opened.
func isWithheld(dir, name, target string, opened fs.FileInfo) bool {
	for s := range secrets() {
		if s.isAt(dir, name) || s.isAt(dir, target) {
			return true
		}
		if s.isPattern {
			continue
		}
		info, err := os.Stat(filepath.Join(s.dir, s.name))
		if err == nil && (os.SameFile(info, opened) || isBelow(info, dir, target)) {
			return true
		}
	}
	return false
}

// isAt reports whether s is the entry at a path relative to dir. It ignores case, as some file systems do.
func (s secret) isAt(dir, name string) bool {
	base := filepath.Base(name)
	matches := strings.EqualFold(base, s.name)
	if before, after, ok := strings.Cut(strings.ToLower(s.name), "*"); ok && s.isPattern {
		base = strings.ToLower(base)
		matches = strings.HasPrefix(base, before) && strings.HasSuffix(base, after)
	}
	if !matches {
		return false
	}
	parent, err := os.Stat(s.dir)
	return err == nil && isSameFile(parent, filepath.Join(dir, filepath.Dir(name)))
}

// isBelow reports whether a path relative to dir leads through the directory ancestor.
func isBelow(ancestor fs.FileInfo, dir, name string) bool {
	for name = filepath.Dir(name); ancestor.IsDir() && name != "."; name = filepath.Dir(name) {
		if isSameFile(ancestor, filepath.Join(dir, name)) {
			return true
		}
	}
	return false
}

func isSameFile(info fs.FileInfo, name string) bool {
	other, err := os.Stat(name)
	return err == nil && os.SameFile(info, other)
}
