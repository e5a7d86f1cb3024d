package store

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// runWriter runs jobs until the Disk is closing and its queue is empty.
func (d *Disk) runWriter() {
	var buf []byte // reused for file headers
	for {
		f, o, w := d.nextJob()
		if f == nil && o == nil && w == nil {
			return
		}
		if err := d.protect(func() {
			switch {
			case f != nil:
				d.removeFile(f)
			case o != nil:
				defer d.locked(func() { d.work.updating-- })
				buf = d.updateMeta(o, buf)
			default:
				buf = d.handleWrite(w, buf)
			}
		}); err != nil {
			d.backoff.count(err)
		}
	}
}

// nextJob waits for a job, and returns one of a file to delete, an object whose metadata to update, or a chunk to
// write, in that order of priority. All results are nil at shutdown.
func (d *Disk) nextJob() (*chunkFile, *diskObject, *diskWrite) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for {
		canWrite := !d.work.aborted && !d.backoff.isPaused()
		switch {
		case canWrite && len(d.work.removals) > 0:
			return popFront(&d.work.removals), nil, nil
		case canWrite && len(d.work.stale) > 0:
			d.work.updating++
			return nil, popFront(&d.work.stale), nil
		case len(d.work.queue) > 0:
			return nil, nil, popFront(&d.work.queue)
		case d.work.closing:
			return nil, nil, nil
		}
		d.changed.Wait()
	}
}

// popFront removes and returns the first element of a non-empty list.
func popFront[T any](list *[]*T) *T {
	first := (*list)[0]
	(*list)[0] = nil
	*list = (*list)[1:]
	return first
}

// handleWrite writes a queued chunk and calls its callback. buf is scratch space for the header, and is returned for
// reuse.
func (d *Disk) handleWrite(w *diskWrite, buf []byte) []byte {
	defer d.release(w.f) // after done, so that Gone follows done if the file was evicted meanwhile
	ok := false
	if err := d.protect(func() { buf, ok = d.writeChunk(w.f, w.body, buf) }); err != nil {
		d.pause(err)
	}
	d.locked(func() {
		d.work.queuedBytes -= int64(len(w.body))
		if !ok {
			d.markRemoving(w.f, false)
			w.f.notifyGone = false // the file never existed
		}
	})
	w.done(ok)
	return buf
}

// writeChunk makes room for a chunk and creates its file.
func (d *Disk) writeChunk(f *chunkFile, body, buf []byte) ([]byte, bool) {
	h, buf, err := d.buildHeader(f, xxhash.Sum64(body), buf)
	if err != nil {
		d.backoff.count(err)
		return buf, false
	}
	if !d.waitForScan(f, h.size()) {
		return buf, false
	}
	d.evictIfFull(h.size())
	if d.makeRoom(f, h.size()) > 0 || !d.reserve(f, h.size()) {
		return buf, false
	}
	if err := d.createEvicting(f, &h, buf, body); err != nil {
		d.unreserve(f, h.size())
		d.pause(err)
		return buf, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	f.sum, f.bodyOffset, f.revision, f.verified = h.sum, h.bodyOffset, h.revision, true
	return buf, d.markStored(f)
}

// buildHeader encodes a file header with the object's current metadata into buf, including the padding.
func (d *Disk) buildHeader(f *chunkFile, sum uint64, buf []byte) (fileHeader, []byte, error) {
	d.mu.Lock()
	m, revision := f.object.meta, f.object.revision
	d.mu.Unlock()
	b, err := encode(m)
	if err != nil {
		return fileHeader{}, buf, err
	}
	h := fileHeader{
		id: f.id, n: f.n, revision: revision, length: f.length, sum: sum, meta: b,
		bodyOffset: diskBlocks(fixedHeaderSize + int64(len(b))),
	}
	buf = h.append(buf[:0])
	n := len(buf)
	buf = slices.Grow(buf, int(h.bodyOffset)-n)[:h.bodyOffset]
	clear(buf[n:])
	return h, buf, nil
}

// waitForScan waits for the startup scan to end if f might not fit on the disk, because the files to evict are not
// known before then. It returns false if f cannot be written.
func (d *Disk) waitForScan(f *chunkFile, weight int64) bool {
	full := d.shortfall(weight) > 0
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.isBlocked() && !f.removing && d.files.unscanned > 0 &&
		(full || d.files.bytes+d.files.unscanned+weight > d.o.Limit) {
		if d.work.closing {
			return false
		}
		d.changed.Wait()
	}
	return !d.isBlocked() && !f.removing
}

// isBlocked reports whether writes are paused or aborted. mu must be held.
func (d *Disk) isBlocked() bool { return d.work.aborted || d.backoff.isPaused() }

// makeRoom adds f to the eviction index or changes its weight, and deletes the files evicted for it. self counts the
// evicted entries that belong to f itself, whose file is not deleted: one if f replaced its own earlier entry, and one
// more if f is too large for the index.
func (d *Disk) makeRoom(f *chunkFile, weight int64) (self int) {
	d.evict(func() []diskFileRef {
		evicted := d.index.add(f.key(), weight, d.ref(f, weight))
		others := slices.DeleteFunc(evicted, func(g diskFileRef) bool { return g.name() == f.name() })
		self = len(evicted) - len(others)
		return others
	})
	return self
}

// reserve charges weight bytes of disk space to f, after waiting for pending deletions to free enough. It returns false
// if f is being removed, writes are blocked, or the Disk closes before the startup scan has ended.
func (d *Disk) reserve(f *chunkFile, weight int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for d.files.bytes+d.files.unscanned+weight > d.o.Limit {
		switch {
		case f.removing, d.isBlocked(), d.work.closing && d.files.unscanned > 0:
			return false
		case len(d.work.removals) > 0:
			d.removeNext()
		default:
			d.changed.Wait()
		}
	}
	if f.removing {
		return false
	}
	f.weight += weight
	d.files.bytes += weight
	return true
}

// unreserve undoes reserve.
func (d *Disk) unreserve(f *chunkFile, weight int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.weight -= weight
	d.files.bytes -= weight
	d.changed.Broadcast()
}

// create writes a cache file under a temporary name and renames it.
func (d *Disk) create(h *fileHeader, head, body []byte) error {
	defer d.writes.End(d.writes.Begin())
	name := d.path(chunkFileID{h.id, h.n})
	temp := d.tempName(name)
	f, err := d.createWithDir(temp)
	if err != nil {
		return err
	}
	err = errors.Join(writeFile(f, head, body), f.Close())
	if err == nil {
		err = d.fs.rename(temp, name)
	}
	if err != nil {
		d.fs.remove(temp) //nolint:errcheck // otherwise the next startup removes it
		return err
	}
	d.backoff.reset()
	return nil
}

// writeFile does not preallocate. File systems with delayed allocation place a file of two writes as well without it.
func writeFile(f *os.File, head, body []byte) error {
	if _, err := f.Write(head); err != nil {
		return err
	}
	_, err := f.Write(body)
	return err
}

// createWithDir creates a file, and its directory if that is missing.
func (d *Disk) createWithDir(name string) (*os.File, error) {
	f, err := d.fs.create(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	err = os.Mkdir(filepath.Dir(name), 0o700)
	if errors.Is(err, fs.ErrNotExist) { // the whole cache directory was deleted, including the lock file
		err = d.lockDir()
		if err == nil {
			err = os.Mkdir(filepath.Dir(name), 0o700)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	return d.fs.create(name)
}

// removeNext deletes the first file of the removal queue. mu must be held, and is released meanwhile.
func (d *Disk) removeNext() {
	f := popFront(&d.work.removals)
	d.mu.Unlock()
	defer d.mu.Lock()
	d.removeFile(f)
}
