package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"weir/proxy"
)

// scanBatch is the number of directory entries read per call.
const scanBatch = 1024

// scanWaitTimeout is how long misses wait for the directory scan, which usually ends sooner. Without the wait,
// everything that is being watched would be fetched from the origin again.
const scanWaitTimeout = time.Second

// AwaitScan waits for the startup scan, and reports whether it is complete. In an upgrade, that includes the wait for
// the old process to release the directory. All calls share one timeout, which begins with the first, so that a large
// directory or a hung old process delays only the misses of one second.
func (d *Disk) AwaitScan(ctx context.Context) bool {
	if left := time.Until(d.scanDeadline()); left > 0 {
		ctx, cancel := context.WithTimeout(ctx, left)
		defer cancel()
		proxy.Wait(ctx, d.scanned)
	}
	return d.IsScanned()
}

// measure sums the sizes of all files before anything is written, and deletes leftover temporary files.
func (d *Disk) measure(ctx context.Context) {
	var sum int64
	for i := range 256 {
		d.walk(ctx, fmt.Sprintf("%02x", i), func(_ chunkFileID, e fs.DirEntry) {
			if info, err := e.Info(); err == nil {
				sum += diskBlocks(info.Size())
			}
		})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files.unscanned = sum
}

// scan registers the files in the cache directory. It skips objects that were written since startup.
func (d *Disk) scan(ctx context.Context) {
	for i := range 256 {
		d.scanSubdir(ctx, fmt.Sprintf("%02x", i))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if ctx.Err() == nil {
		d.files.unscanned = 0
		close(d.scanned)
	}
	d.files.addedDuringScan = nil
	d.changed.Broadcast()
}

// scanSubdir scans one subdirectory, object by object; all chunks of an object are in the same one. It needs 16 bytes
// of memory per file.
func (d *Disk) scanSubdir(ctx context.Context, subdir string) {
	var names []chunkFileID
	d.walk(ctx, subdir, func(c chunkFileID, _ fs.DirEntry) {
		if c.subdir() == subdir {
			names = append(names, c)
		}
	})
	slices.SortFunc(names, func(a, b chunkFileID) int { return cmp.Or(cmp.Compare(a.id, b.id), a.n-b.n) })
	buf := make([]byte, diskBlock)
	for len(names) > 0 && ctx.Err() == nil {
		n := 1
		for n < len(names) && names[n].id == names[0].id {
			n++
		}
		if err := d.protect(func() { d.scanObject(names[:n], buf) }); err != nil {
			d.backoff.count(err)
		}
		names = names[n:]
	}
}

// walk calls f for each cache file in a subdirectory. It deletes temporary files with another tag, whose process has
// exited.
func (d *Disk) walk(ctx context.Context, subdir string, f func(chunkFileID, fs.DirEntry)) {
	dir, err := os.Open(filepath.Join(d.o.Dir, subdir))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		d.backoff.count(err)
		return
	}
	defer dir.Close() //nolint:errcheck // read-only
	for ctx.Err() == nil {
		entries, _ := dir.ReadDir(scanBatch) // empty at the end and after an error
		if len(entries) == 0 {
			return
		}
		for _, e := range entries {
			switch c, tag, ok := parseName(e.Name()); {
			case !ok || !e.Type().IsRegular() || tag == d.tempTag:
			case tag == "":
				f(c, e)
			default:
				d.discard(filepath.Join(d.o.Dir, subdir, e.Name()))
			}
		}
	}
}

// scanObject reads the headers of an object's files, and registers the valid ones.
func (d *Disk) scanObject(names []chunkFileID, buf []byte) {
	if d.wasAddedDuringScan(names[0].id) {
		return
	}
	if o := d.readObject(names, buf, d.reject); o != nil {
		d.addScanned(o)
	}
}

// readObject builds a diskObject from the headers of its chunk files, and marks the files busy. It calls bad with the
// size of each invalid or unusable file, and returns nil if no usable file is left.
func (d *Disk) readObject(names []chunkFileID, buf []byte, bad func(chunkFileID, int64, error)) *diskObject {
	o := &diskObject{}
	var newest []byte
	for _, c := range names {
		h, size, err := d.readFileHeader(c, buf)
		if err != nil {
			bad(c, size, err)
			continue
		}
		o.insert(&chunkFile{id: h.id, n: h.n, length: h.length, sum: h.sum, revision: h.revision,
			bodyOffset: h.bodyOffset, weight: h.size(),
			stored: true, busy: true})
		if newest == nil || h.revision > o.revision {
			newest, o.revision = slices.Clone(h.meta), h.revision
		}
	}
	if newest == nil {
		return nil
	}
	m, err := decode(newest, d.o.New())
	switch {
	case err != nil:
	case m.Stored().ID != names[0].id:
		err = fmt.Errorf("%w: metadata of a different object", errCorrupt)
	case !m.Stored().isUsable(len(o.files)):
		err = errIncomplete
	}
	if err != nil {
		for _, f := range o.files {
			bad(f.name(), f.weight, err)
		}
		return nil
	}
	o.meta = m
	return o
}

func (d *Disk) wasAddedDuringScan(id uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, ok := d.files.addedDuringScan[id]
	return ok
}

// readFileHeader reads and verifies the header of a chunk's file, and returns the file's size on disk.
func (d *Disk) readFileHeader(c chunkFileID, buf []byte) (h fileHeader, size int64, err error) {
	f, err := openRegular(d.path(c), os.O_RDONLY)
	if err != nil {
		return h, 0, err
	}
	defer f.Close() //nolint:errcheck // read-only
	info, err := f.Stat()
	if err != nil {
		return h, 0, err
	}
	h, err = readHeader(f, info.Size(), buf)
	if err == nil && (chunkFileID{h.id, h.n}) != c {
		err = fmt.Errorf("%w: %s holds a different chunk", errCorrupt, f.Name())
	}
	return h, diskBlocks(info.Size()), err
}

// errIncomplete reports the files of an object whose fill was interrupted by a crash, and which cannot be completed
// with slices.
var errIncomplete = errors.New("incomplete object that cannot be fetched in slices")

// reject deletes a file that the scan found corrupt or unusable. It keeps the file if the error may be transient.
func (d *Disk) reject(c chunkFileID, size int64, err error) {
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != errIncomplete {
		d.backoff.count(err)
		if !isPermanent(err) {
			return
		}
	}
	d.discard(d.path(c))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files.unscanned = max(0, d.files.unscanned-size)
	d.changed.Broadcast()
}

// discard deletes a file that is not in the table.
func (d *Disk) discard(name string) {
	if err := d.unlink(name); err != nil {
		d.backoff.count(err)
	}
}

// addScanned registers an object that the startup scan has read. It then either passes the chunks to Run's found
// callback or reduces the object to a stub. Making room for its files may evict some of them.
func (d *Disk) addScanned(o *diskObject) {
	files := slices.Clone(o.files)
	wanted := d.o.Wanted(o.meta) // before register, so that a panic leaves no file busy
	if !d.register(o) {
		return
	}
	for _, f := range files {
		if d.makeRoom(f, f.weight) > 0 {
			d.locked(func() { d.markRemoving(f, false) })
		}
	}
	if !d.ShouldUnload() || wanted || !d.stubScanned(o) {
		d.announce(files)
	}
}

// stubScanned drops the metadata of an object that the startup scan has read, and keeps only a diskObjectStub. It
// reports whether it could. The object's files must be marked busy, and must not have been passed to announce.
func (d *Disk) stubScanned(o *diskObject) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.replaceWithStub(o, true)
}

// announce passes each file to Run's found callback, and then clears the file's busy flag.
func (d *Disk) announce(files []*chunkFile) {
	for _, f := range files {
		if m := d.metaToAnnounce(f); m != nil && d.protect(func() { d.found(m, f.n) }) != nil {
			d.locked(func() { d.markRemoving(f, true) })
		}
		d.release(f) // after found, so that Gone follows found if the file was evicted meanwhile
	}
}

// register adds a scanned object to the table. It returns false if the object was written since startup.
func (d *Disk) register(o *diskObject) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := o.meta.Stored().ID
	if _, ok := d.files.addedDuringScan[id]; ok {
		return false
	}
	d.files.objects[id] = o
	for _, f := range o.files {
		d.files.unscanned = max(0, d.files.unscanned-f.weight)
		d.files.bytes += f.weight
		if d.estimate != nil && !o.meta.Traits().IsLive {
			d.estimate.Restore(popularityKey(o.meta, f.n))
		}
	}
	o.countCurrent()
	return true
}

// countCurrent counts the files that hold the current metadata. Disk.mu must be held once the object is in the table.
func (o *diskObject) countCurrent() {
	o.current = 0
	for _, f := range o.files {
		if f.revision == o.revision {
			o.current++
		}
	}
}

// metaToAnnounce returns the metadata to pass to Run's found callback for f, or nil if f is being removed.
func (d *Disk) metaToAnnounce(f *chunkFile) MetadataRecord {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.removing {
		f.notifyGone = false
		return nil
	}
	return f.object.meta
}
