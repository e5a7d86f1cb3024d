// Package reload keeps the parsed contents of a configuration file up to date while the program runs.
package reload

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/textfile"
)

// PollInterval is how often a file is checked for changes.
const PollInterval = time.Second

// maxMissingPolls is the number of consecutive polls after which a missing file is reported.
const maxMissingPolls = 5

// A File holds the parsed contents of a file, and reloads them when the file changes. If a reload fails, the previous
// value stays in use.
type File[T any] struct {
	flag, Name string
	parse      func([]byte) (T, error)
	Changed    func() // called after each successful reload; may be nil
	log        *zap.Logger

	value   atomic.Pointer[T]
	readErr atomic.Pointer[error] // error of the last reload; nil after a success
	missing atomic.Bool

	lastInfo     os.FileInfo // file metadata at the last read; used only by Watch, like missingPolls
	missingPolls int         // consecutive polls that found no file
}

// Open reads and parses a file. flag is the name of the flag that configures it, for error messages.
func Open[T any](flag, name string, parse func([]byte) (T, error), log *zap.Logger) (*File[T], error) {
	f := &File[T]{flag: flag, Name: name, parse: parse, log: log}
	f.lastInfo, _ = os.Stat(name)
	if err := f.Read(); err != nil {
		return nil, err
	}
	return f, nil
}

// Get returns the last value that was parsed successfully.
func (f *File[T]) Get() T { return *f.value.Load() }

// Read reloads the file now. After an error, the previous value stays in use.
func (f *File[T]) Read() error {
	text, err := textfile.ReadFile(f.Name, textfile.LargeLimit)
	if err != nil {
		return fmt.Errorf("-%s: %w", f.flag, err)
	}
	v, err := f.parse(text)
	if err != nil {
		return fmt.Errorf("-%s %s: %w", f.flag, f.Name, err)
	}
	f.value.Store(&v)
	return nil
}

// Watch reloads the file whenever it changes, until ctx is done. It returns immediately if f is nil.
func (f *File[T]) Watch(ctx context.Context) {
	if f == nil {
		return
	}
	for proxy.Sleep(ctx, PollInterval) {
		f.poll()
	}
}

// Ready returns proxy.DegradedError while the file is missing or invalid. A nil File is ready.
func (f *File[T]) Ready() error {
	switch {
	case f == nil:
	case f.missing.Load():
		return proxy.DegradedError(fmt.Sprintf("-%s %s is missing; using its previous contents", f.flag, f.Name))
	case f.readErr.Load() != nil:
		return proxy.DegradedError(fmt.Sprintf("reload failed; using the previous contents: %v", *f.readErr.Load()))
	}
	return nil
}

func (f *File[T]) poll() {
	now, err := os.Stat(f.Name)
	if err != nil {
		if f.missingPolls++; f.missingPolls == maxMissingPolls { // a file that is being replaced may be missing briefly
			f.missing.Store(true)
			f.log.Warn("file is missing; using its previous contents", zap.String("file", f.Name))
		}
		return
	}
	f.missingPolls = 0
	f.missing.Store(false)
	if isUnchanged(now, f.lastInfo) {
		return
	}
	f.lastInfo = now
	if err := f.Read(); err != nil {
		f.readErr.Store(&err)
		f.log.Warn("file reload failed; using its previous contents", zap.Error(err))
		return
	}
	f.readErr.Store(nil)
	f.log.Info("file reloaded", zap.String("file", f.Name))
	if f.Changed != nil {
		f.Changed()
	}
}

func isUnchanged(a, b os.FileInfo) bool {
	return b != nil && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) && os.SameFile(a, b)
}
