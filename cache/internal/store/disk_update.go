package store

import (
	"errors"
	"os"
)

var (
	errUnwritable = errors.New("cannot update the metadata of a cache file") // permanent, unlike errRetryLater
	errRetryLater = errors.New("metadata update postponed")
)

// updateMeta writes an object's current metadata into the first of its files that is not busy. If that file cannot be
// rewritten, it is removed and the update is retried on the next one, so that outdated metadata cannot survive a
// restart. buf is scratch space, and is returned for reuse.
func (d *Disk) updateMeta(o *diskObject, buf []byte) []byte {
	f := d.pickForUpdate(o)
	if f == nil {
		return buf
	}
	var h fileHeader
	var err error
	if p := d.protect(func() {
		if h, buf, err = d.buildHeader(f, f.sum, buf); err != nil {
			err = errors.Join(errUnwritable, err)
		} else {
			err = d.rewrite(f, &h, buf)
		}
	}); p != nil {
		err = errors.Join(errUnwritable, p)
	}
	switch {
	case err == nil:
		d.markRewritten(f, &h)
	case errors.Is(err, errRetryLater):
	case isPermanent(err), errors.Is(err, errUnwritable):
		d.backoff.count(err)
		d.locked(func() { d.markRemoving(f, true) })
	default:
		d.pause(err)
	}
	d.release(f) // reschedules the update if it is still needed
	return buf
}

// pickForUpdate returns the file that should receive the object's metadata, marked busy. It returns nil if there is
// none or no update is needed.
func (d *Disk) pickForUpdate(o *diskObject) *chunkFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	o.stale = false
	if o.current > 0 {
		return nil
	}
	f := o.firstIdleFile()
	if f != nil {
		f.busy = true
	}
	return f
}

// markRewritten records that f now has the header h.
func (d *Disk) markRewritten(f *chunkFile, h *fileHeader) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.revision, f.bodyOffset = h.revision, h.bodyOffset
	if f.isLive() && f.revision == f.object.revision {
		f.object.current++
	}
}

// rewrite replaces a file's header. A single block is overwritten in place, because a process crash cannot tear it. A
// longer header needs a new file.
func (d *Disk) rewrite(f *chunkFile, h *fileHeader, head []byte) error {
	if len(head) > diskBlock || f.bodyOffset != diskBlock {
		return d.replaceFile(f, h, head)
	}
	file, err := os.OpenFile(d.path(f.name()), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteAt(head, 0)
	return errors.Join(err, file.Close())
}

// replaceFile copies f to a new file with another header, and renames that over f. Both briefly count against the
// limit.
func (d *Disk) replaceFile(f *chunkFile, h *fileHeader, head []byte) error {
	body := make([]byte, f.length)
	if err := d.readFile(f, body); err != nil {
		return err
	}
	old := f.weight
	defer func() { d.makeRoom(f, f.weight) }() // charge for one file again
	if d.makeRoom(f, old+h.size()) > 1 {
		return errUnwritable
	}
	if !d.reserve(f, h.size()) {
		return d.reserveError(f)
	}
	if err := d.create(h, head, body); err != nil {
		d.unreserve(f, h.size())
		return err
	}
	d.unreserve(f, old)
	return nil
}

// reserveError returns errRetryLater if a failed reserve was caused by a pause, an abort or the removal of f, and
// errUnwritable otherwise.
func (d *Disk) reserveError(f *chunkFile) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.removing || d.isBlocked() {
		return errRetryLater
	}
	return errUnwritable
}
