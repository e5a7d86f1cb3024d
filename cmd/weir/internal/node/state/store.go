// Package state stores what the admin API has changed, so that it survives a restart. Each kind of entry has a file in
// the format of earlier releases, which can therefore take over again.
//
// A failed write is an error. At the default location it is also an alert, and the content is written once that is
// possible.
package state

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/sys/inherit"
	"weir/proxy/sys/osfile"
	"weir/proxy/sys/textfile"
)

// A File is one file of a Store. Its value follows the store's path in the file's name.
type File string

// The files of a Store.
const (
	Sources    File = ""
	Pushes     File = ".pushes"
	Ladders    File = ".ladders"
	Bans       File = ".bans"
	Tokens     File = ".tokens"
	Drains     File = ".drains"
	Playlists  File = ".playlists"
	Cluster    File = ".cluster"
	Outdated   File = ".outdated" // a former Cluster, for the operator to recover
	Thumbnails File = ".thumbnails"

	lockFile      File = ".lock"
	ownerFile     File = ".owner"     // the ID of the edge that last had the lock
	listenersFile File = ".listeners" // the IDs of its listeners for viewers, written at each start
)

const (
	maxFileBytes  = 64 << 20
	retryInterval = 3 * time.Second
)

var errUnread = errors.New("the directory has got files since the start; run weir upgrade to load them")

// A Store is the files of one edge. Its zero value keeps nothing.
type Store struct {
	path      string // of Sources; empty if nothing is kept
	isDefault bool
	inherited *inherit.State
	log       *zap.Logger
	found     []File // those that existed at the start
	failure   atomic.Pointer[alert.Alert]

	mu      sync.Mutex // serializes file I/O; alerts never wait for it
	lock    *os.File
	pending map[File][]byte // not written yet
	spare   map[File]int    // bytes that Extend may still add
}

// At returns the store whose sources are in the file at path. With an empty path, it keeps nothing.
func At(path string) *Store { return &Store{path: path, spare: map[File]int{}} }

// Path returns the name of the file Sources, or "" if nothing is kept or the files are not the ones that were read.
func (s *Store) Path() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasUnreadFiles() {
		return ""
	}
	return s.path
}

// IsExplicit reports whether the operator has chosen the path.
func (s *Store) IsExplicit() bool { return s.path != "" && !s.isDefault }

// IsOff reports whether the store never writes.
func (s *Store) IsOff() bool { return s.path == "" }

// IsDisabled reports whether the store is off on purpose, so that writes succeed.
func (s *Store) IsDisabled() bool { return s.IsOff() && s.failure.Load() == nil }

// IsSaving reports whether changes reach the disk.
func (s *Store) IsSaving() bool { return !s.IsOff() && s.failure.Load() == nil }

// Alerts implements alert.Source.
func (s *Store) Alerts() []alert.Alert {
	if a := s.failure.Load(); a != nil {
		return []alert.Alert{*a}
	}
	return nil
}

func (s *Store) name(f File) string { return s.path + string(f) }

// Read passes the content of a file to decode, and returns when it was written. Without the file, it does nothing and
// returns the zero time.
func (s *Store) Read(f File, decode func([]byte) error) (written time.Time, err error) {
	content, written, err := s.read(f)
	if content == nil && err == nil || errors.Is(err, fs.ErrNotExist) {
		return time.Time{}, nil
	}
	if err == nil {
		err = decode(content)
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("-source-file %s: %w", s.name(f), err)
	}
	return written, nil
}

func (s *Store) read(f File) (content []byte, written time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if content, ok := s.pending[f]; ok {
		return content, time.Now(), nil
	}
	isOutOfReach := s.awaitsLock() && !slices.Contains(s.found, f)
	if s.IsOff() || isOutOfReach {
		return nil, written, nil
	}
	info, err := os.Stat(s.name(f))
	if err != nil {
		return nil, written, err
	}
	content, err = textfile.ReadFile(s.name(f), f.limit())
	if f == Bans {
		content = dropTornMember(content)
	}
	return content, info.ModTime(), err
}

// limit returns the largest size in bytes at which a file can be read.
func (f File) limit() int64 {
	if slices.Contains(TextFiles, f) {
		return textfile.SmallLimit
	}
	return maxFileBytes
}

// Write replaces a file atomically, or removes it if content is nil. A caller that undoes its change after an error
// must write the former content, because the write may be repeated.
func (s *Store) Write(f File, content []byte) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.spare, f)
	switch {
	case s.IsExplicit():
		return s.replace(f, content)
	case s.isDefault:
		s.pending[f] = content
		err = s.flush()
		s.report(err)
	case s.failure.Load() != nil:
		err = errors.New(s.failure.Load().Error)
	}
	if err != nil {
		return fmt.Errorf(`%w; repair the state directory, or set -source-file to a file, or to "" for none`, err)
	}
	return nil
}

// Run repeats failed writes until ctx is done.
func (s *Store) Run(ctx context.Context) {
	for s.isDefault && proxy.Sleep(ctx, retryInterval) {
		s.mu.Lock()
		if len(s.pending) > 0 {
			s.report(s.flush())
		}
		s.mu.Unlock()
	}
}

// Close gives up this process's share of the lock. Nothing may be written afterward.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lock != nil {
		s.lock.Close() //nolint:errcheck // nothing was written
	}
}

// flush writes the pending files. s.mu must be held.
func (s *Store) flush() (err error) {
	if s.hasUnreadFiles() {
		return errUnread
	}
	if err := osfile.MkdirAll(filepath.Dir(s.path)); err != nil {
		return err
	}
	if s.awaitsLock() {
		s.lock, err = s.inherited.Lock(s.name(lockFile), osfile.Lock)
		if err != nil {
			return err
		}
	}
	for f, content := range s.pending {
		if err := s.replace(f, content); err != nil {
			return err
		}
		delete(s.pending, f)
	}
	return nil
}

func (s *Store) awaitsLock() bool { return s.isDefault && s.lock == nil }

// hasUnreadFiles reports whether a write would replace state that was out of reach at the start, as on a late mount.
func (s *Store) hasUnreadFiles() bool {
	isNew := func(f File) bool { return !slices.Contains(s.found, f) }
	return s.awaitsLock() && slices.ContainsFunc(s.existingFiles(), isNew)
}

// report raises or clears the alert.
func (s *Store) report(err error) {
	old := s.failure.Load()
	if err == nil {
		if s.failure.Swap(nil) != nil {
			s.log.Info("the state is saved again", zap.String("state", s.path))
		}
		return
	}
	a := *cmp.Or(old, &alert.Alert{
		Kind:    alert.StateUnsaved,
		Message: "cannot write the state directory, so changes cannot be stored; repair it, or set source-file",
		Since:   time.Now(),
	})
	a.Error = err.Error()
	if s.failure.Swap(&a) == nil {
		s.log.Warn(a.Message, zap.Error(err))
	}
}
