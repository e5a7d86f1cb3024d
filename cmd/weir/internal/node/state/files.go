package state

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy/sys/osfile"
	"weir/proxy/sys/textfile"
)

// TextHeader is the first line of the TextFiles. It also marks the temporary files that older releases left behind.
const TextHeader = "# Sources that came by request. Weir writes this file.\n"

// TextFiles have one line PATH=VALUE per entry. The other files are JSON.
var TextFiles = []File{Sources, Pushes, Ladders}

func (s *Store) existingFiles() []File {
	return slices.DeleteFunc([]File{Sources, Pushes, Ladders, Bans, Tokens, Drains, Cluster}, func(f File) bool {
		_, err := os.Stat(s.name(f))
		return err != nil
	})
}

// replace atomically and durably replaces a file, or removes it if content is nil.
func (s *Store) replace(f File, content []byte) error {
	if content == nil {
		return osfile.Remove(s.name(f))
	}
	err := osfile.WriteFile(s.name(f), fmt.Sprint(s.path, ".tmp", rand.Uint32()), content)
	if err == nil {
		s.spare[f] = len(content)
	}
	return err
}

// Withhold keeps local folders from serving the store's files, and the default directories of the user's other edges.
func (s *Store) Withhold() {
	if home, err := stateHome(); err == nil {
		osfile.Withhold(filepath.Join(home, "weir"))
	}
	if s.IsOff() {
		return
	}
	osfile.Withhold(s.path) // an operator may have made it a link
	for _, f := range []File{
		Pushes, Ladders, Bans, Tokens, Drains, Playlists, Cluster, Outdated, Thumbnails, lockFile, ownerFile,
		listenersFile, ".tmp*",
	} {
		osfile.WithholdMatching(filepath.Dir(s.path), filepath.Base(s.name(f)))
	}
}

// RemoveTempFiles deletes the copies, passwords included, that a crash during a write left behind. No other process
// may be writing.
func (s *Store) RemoveTempFiles(log *zap.Logger) {
	if s.IsOff() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range TextFiles {
		removeTempFiles(s.name(f), log)
	}
}

func removeTempFiles(file string, log *zap.Logger) {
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
// content lacks TextHeader.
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
	return err == nil && (len(text) == 0 || strings.HasPrefix(string(text), TextHeader))
}
