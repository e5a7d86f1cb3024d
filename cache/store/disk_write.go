package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// writer does what there is to do, until run is to end and nothing is left.
func (d *Disk) writer() {
	var buf []byte // reused for file headers
	for {
		f, o, w := d.next()
		if f == nil && o == nil && w == nil {
			return
		}
		if err := d.protect(func() {
			switch {
			case f != nil:
				d.bury(f)
			case o != nil:
				defer d.locked(func() { d.work.renewing-- })
				buf = d.renew(o, buf)
			default:
				buf = d.serve(w, buf)
			}
		}); err != nil {
			d.faults.count(err)
		}
	}
}

// next waits for something to do: a file to remove, an object without a file that has the newest meta, or
// a chunk to write.
func (d *Disk) next() (*diskFile, *diskObject, *diskWrite) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for {
		able := !d.work.aborted && !d.faults.paused()
		switch {
		case able && len(d.work.doomed) > 0:
			return diskPop(&d.work.doomed), nil, nil
		case able && len(d.work.stale) > 0:
			d.work.renewing++
			return nil, diskPop(&d.work.stale), nil
		case len(d.work.queue) > 0:
			return nil, nil, diskPop(&d.work.queue)
		case d.work.closing:
			return nil, nil, nil
		}
		d.changed.Wait()
	}
}

// diskPop takes the first of a list that is not empty.
func diskPop[T any](list *[]*T) *T {
	first := (*list)[0]
	(*list)[0] = nil
	*list = (*list)[1:]
	return first
}

// serve does what put was asked for. buf is used for the head and returned, perhaps longer.
func (d *Disk) serve(w *diskWrite, buf []byte) []byte {
	defer d.release(w.f) // after done, so that Gone follows done if the file was evicted meanwhile
	ok := false
	if err := d.protect(func() { buf, ok = d.store(w.f, w.body, buf) }); err != nil {
		d.pause(err)
	}
	d.locked(func() {
		d.work.held -= int64(len(w.body))
		if !ok {
			d.kill(w.f, false)
			w.f.report = false // the file never existed
		}
	})
	w.done(ok)
	return buf
}

// store makes the file of a chunk, after making room for it.
func (d *Disk) store(f *diskFile, body, buf []byte) ([]byte, bool) {
	h, buf, err := d.head(f, xxhash.Sum64(body), buf)
	if err != nil {
		d.faults.count(err)
		return buf, false
	}
	if !d.await(f, h.size()) {
		return buf, false
	}
	d.slim(h.size())
	if d.makeRoom(f, h.size()) > 0 || !d.reserve(f, h.size()) {
		return buf, false
	}
	if err := d.squeezeIn(f, &h, buf, body); err != nil {
		d.unreserve(f, h.size())
		d.pause(err)
		return buf, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	f.sum, f.at, f.revision, f.verified = h.sum, h.at, h.revision, true
	return buf, d.born(f)
}

// head makes the head of a file with the newest meta, in buf, with the zeros behind it.
func (d *Disk) head(f *diskFile, sum uint64, buf []byte) (diskHead, []byte, error) {
	d.mu.Lock()
	m, revision := f.object.meta, f.object.revision
	d.mu.Unlock()
	b, err := encode(m)
	if err != nil {
		return diskHead{}, buf, err
	}
	h := diskHead{id: f.id, n: f.n, revision: revision, length: f.length, sum: sum, meta: b, at: diskBlocks(diskFixed + int64(len(b)))}
	buf = h.append(buf[:0])
	n := len(buf)
	buf = slices.Grow(buf, int(h.at)-n)[:h.at]
	clear(buf[n:])
	return h, buf, nil
}

// await waits until the folder is read, if it may be full: only then it is known what may go.
func (d *Disk) await(f *diskFile, weight int64) bool {
	full := d.short(weight) > 0
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.stuck() && !f.dying && d.files.unread > 0 && (full || d.files.bytes+d.files.unread+weight > d.o.Limit) {
		if d.work.closing {
			return false
		}
		d.changed.Wait()
	}
	return !d.stuck() && !f.dying
}

// stuck is whether nothing can be written now. mu is held.
func (d *Disk) stuck() bool { return d.work.aborted || d.faults.paused() }

// makeRoom puts a file into the index, or changes its weight there, and removes what must go for
// it. It returns how often the index gave back the file itself: once if it was there, and once if it
// is too large.
func (d *Disk) makeRoom(f *diskFile, weight int64) (self int) {
	gone := d.index.add(f.key(), weight, f.ref(weight))
	others := slices.DeleteFunc(gone, func(g fileRef) bool { return g.name() == f.name() })
	d.expel(others)
	return len(gone) - len(others)
}

// reserve waits until the files that must go are gone. They are not if the disk fails, or
// while the folder has not been read and may be full.
func (d *Disk) reserve(f *diskFile, weight int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.files.bytes+d.files.unread+weight > d.o.Limit {
		switch {
		case f.dying, d.stuck(), d.work.closing && d.files.unread > 0:
			return false
		case len(d.work.doomed) > 0:
			d.buryNext()
		default:
			d.changed.Wait()
		}
	}
	if f.dying {
		return false
	}
	f.weight += weight
	d.files.bytes += weight
	return true
}

// unreserve gives room back.
func (d *Disk) unreserve(f *diskFile, weight int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.weight -= weight
	d.files.bytes -= weight
	d.changed.Broadcast()
}

// create writes a file beside and renames it.
func (d *Disk) create(h *diskHead, head, body []byte) error {
	name := d.path(chunkName{h.id, h.n})
	temp := d.temp(name)
	f, err := d.createIn(temp)
	if err != nil {
		return err
	}
	err = errors.Join(diskFill(f, h, head, body), f.Close())
	if err == nil {
		err = d.calls.rename(temp, name)
	}
	if err != nil {
		d.calls.remove(temp) //nolint:errcheck // the next start does
		return err
	}
	d.faults.worked()
	return nil
}

func diskFill(f *os.File, h *diskHead, head, body []byte) error {
	if err := allocate(f, h.at+h.length); err != nil {
		return err
	}
	if _, err := f.Write(head); err != nil {
		return err
	}
	_, err := f.Write(body)
	return err
}

// createIn creates a file, and its folder if there is none.
func (d *Disk) createIn(name string) (*os.File, error) {
	f, err := d.calls.create(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	err = os.Mkdir(filepath.Dir(name), 0o700)
	if errors.Is(err, fs.ErrNotExist) { // somebody has removed all of it, the lock, too
		err = d.claim()
		if err == nil {
			err = os.Mkdir(filepath.Dir(name), 0o700)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return d.calls.create(name)
}

// buryNext deletes the first file of the removal queue. mu must be held, and is released meanwhile.
func (d *Disk) buryNext() {
	f := diskPop(&d.work.doomed)
	d.mu.Unlock()
	defer d.mu.Lock()
	d.bury(f)
}
