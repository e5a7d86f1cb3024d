package timeshift

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"syscall"
	"time"

	"weir/proxy"
)

// maxCheckedFiles is how many files of a stream have their size checked at a time. A week's window has 2000.
const maxCheckedFiles = 256

// checkFiles inspects the files of a stream that have shrunk, and retries those that were unreadable. Successive turns
// check different files.
func (a *Archive) checkFiles(s *stream, turn int) {
	var due []localFile
	a.update(func() {
		turns := len(s.files)/maxCheckedFiles + 1
		for i := turn % turns; i < len(s.files); i += turns {
			due = append(due, *s.files[i])
		}
	})
	for _, f := range due {
		isDue := f.isUnreadable() && time.Since(f.failedAt) >= retryDelay
		if isDue || !f.isUnreadable() && f.hasShrunk() {
			a.inspect(f.fileRef)
		}
	}
}

func (f file) hasShrunk() bool {
	size := f.bytes
	if f.index != nil {
		size = f.index.last().extent.end()
	}
	info, err := os.Stat(f.path())
	return err == nil && info.Size() < size
}

// inspect makes the listing of a file match what can be read of it. A damaged file is cut after its last intact
// segment, or deleted if it has none. An unreadable one is only hidden, since the disk may recover.
func (a *Archive) inspect(ref *fileRef) {
	var s *stream
	a.update(func() { s = a.streams[ref.stream] })
	if s == nil {
		return
	}
	f := a.claim(s, func(f *localFile) bool { return a.isOwner && f.prefix() == ref.prefix() })
	if f == nil {
		return
	}
	x, err := f.readIntactIndex()
	if errors.Is(err, errDamaged) || errors.Is(err, fs.ErrNotExist) {
		a.report("deleting a time-shift file", err)
		a.report("cannot delete a time-shift file", a.remove(s, f))
		return
	}
	isCut := err == nil && x.last().End().UnixNano() < f.until()
	if isCut {
		err = fmt.Errorf("%s: %w", f.path(), errDamaged)
	}
	a.report("cannot read a time-shift file", err)
	a.mu.Lock()
	defer a.mu.Unlock()
	f.isBusy, f.failedAt = false, time.Time{}
	if isCut {
		f.index = x // so it is sealed again
	} else if err != nil {
		f.failedAt = time.Now()
	}
	a.changed(s)
}

// readIntactIndex is like readIndex, but trusts a stored index only if its last segment is intact.
func (r *fileRef) readIntactIndex() (*index, error) {
	x, err := r.readIndex(math.MaxInt64)
	if err != nil {
		return nil, err
	}
	f, err := r.open()
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // it is read-only
	if _, err := readExtent(f, x.last().extent); !errors.Is(err, errDamaged) {
		return x, err
	}
	return r.scanIndex(f, math.MaxInt64)
}

// readError handles the failure of a read from a file of this edge, if err is one, and returns its refusal.
func (a *Archive) readError(ref *fileRef, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return errGone
	}
	a.report("cannot read a time-shift file", err)
	if isOverload(err) {
		return &proxy.Refusal{Reason: proxy.Overloaded, Err: err, Detail: "the recording cannot be read"}
	}
	a.inspect(ref)
	return errGone
}

// isOverload reports whether an error says nothing about the file.
func isOverload(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}
