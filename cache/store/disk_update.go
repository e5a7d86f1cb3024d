package store

import (
	"errors"
	"os"
)

var (
	errUnwritable = errors.New("no room for what is known of an object") // now or later
	errRetryLater = errors.New("not now")
)

// renew writes an object's newest meta into its first file. buf is as in serve. Where that is not
// possible the file goes, and it is the next one's turn: what is left would be an object as it
// once was.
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
	d.release(f) // if it is still as it was, it is the object's turn again after the pause
	return buf
}

// pick returns the file to write an object's meta into, busy; nil if there is none, or no need.
func (d *Disk) pickForUpdate(o *diskObject) *diskFile {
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

// rewritten says that a file has another head now.
func (d *Disk) markRewritten(f *diskFile, h *fileHeader) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.revision, f.bodyOffset = h.revision, h.bodyOffset
	if f.isLive() && f.revision == f.object.revision {
		f.object.current++
	}
}

// rewrite gives a file another head: in place if one block holds it, which no dying process
// leaves half written; else in a new file.
func (d *Disk) rewrite(f *diskFile, h *fileHeader, head []byte) error {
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

// move writes a file with another head in the place of the one that is there. Both are there for a moment.
func (d *Disk) replaceFile(f *diskFile, h *fileHeader, head []byte) error {
	body := make([]byte, f.length)
	if err := d.readFile(f, body); err != nil {
		return err
	}
	old := f.weight
	defer func() { d.makeRoom(f, f.weight) }() // one of them only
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

// whyNot tells whether it is worth trying again what reserve has refused. It is not when the end
// has come before the folder was read.
func (d *Disk) reserveError(f *diskFile) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.removing || d.isBlocked() {
		return errRetryLater
	}
	return errUnwritable
}
