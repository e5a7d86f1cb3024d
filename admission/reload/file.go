// Package reload keeps what was read from a file that people change while the program runs.
package reload

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/textfile"
)

// Every is how often files are looked at.
const PollInterval = time.Second

// patientLooks is how many of them may find it missing before that is said.
const maxMissingPolls = 5

// A File is something read from a file that is read again when that changes.
// Whatever happens to the file, the last good reading goes on. parse is given the bytes
// as they are.
type File[T any] struct {
	flag, Name string
	parse      func([]byte) (T, error)
	Changed    func() // called after a new reading, unless nil
	log        *zap.Logger

	value   atomic.Pointer[T]
	readErr atomic.Pointer[error] // with the last reading; nil if it was good
	missing atomic.Bool

	lastInfo     os.FileInfo // as it was read last, nil if missing; this and gone are for the goroutine of Watch
	missingPolls int         // how often in a row it was missing
}

// Open reads a file for the first time; its errors name the flag.
func Open[T any](flag, name string, parse func([]byte) (T, error), log *zap.Logger) (*File[T], error) {
	f := &File[T]{flag: flag, Name: name, parse: parse, log: log}
	f.lastInfo, _ = os.Stat(name)
	if err := f.Read(); err != nil {
		return nil, err
	}
	return f, nil
}

// Get is the last good reading.
func (f *File[T]) Get() T { return *f.value.Load() }

// Read reads the file now. An error leaves the last good reading.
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

// Watch reads the file again when it changes, until ctx is done. A nil file is
// one that is not configured.
func (f *File[T]) Watch(ctx context.Context) {
	if f == nil {
		return
	}
	tick := time.NewTicker(PollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			f.poll()
		}
	}
}

// Ready is Degraded while what is in use is not what is in the file. A nil file is
// ready.
func (f *File[T]) Ready() error {
	switch {
	case f == nil:
	case f.missing.Load():
		return proxy.Degraded(fmt.Sprintf("-%s %s is missing, what was read last goes on", f.flag, f.Name))
	case f.readErr.Load() != nil:
		return proxy.Degraded(fmt.Sprintf("what was read last goes on: %v", *f.readErr.Load()))
	}
	return nil
}

func (f *File[T]) poll() {
	now, err := os.Stat(f.Name)
	if err != nil {
		if f.missingPolls++; f.missingPolls == maxMissingPolls { // one that is being replaced may be missing for a moment
			f.missing.Store(true)
			f.log.Warn("file missing, what was read last goes on", zap.String("file", f.Name))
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
		f.log.Warn("file not read, the last one goes on", zap.Error(err))
		return
	}
	f.readErr.Store(nil)
	f.log.Info("file read", zap.String("file", f.Name))
	if f.Changed != nil {
		f.Changed()
	}
}

func isUnchanged(a, b os.FileInfo) bool {
	return b != nil && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime()) && os.SameFile(a, b)
}
