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
)

// scanBatch is how many names are read from a folder at once.
const scanBatch = 1024

// scanPatience is for how long after the start who asks for what is not known waits for the folder to be read, which is
// the matter of a moment for most. Else all that they watch would be asked of the origin once more.
const scanWaitTimeout = time.Second

// AwaitScan reports whether more may be known now than a moment ago.
func (d *Disk) AwaitScan(ctx context.Context) bool {
	left := scanWaitTimeout - time.Since(d.opened)
	if left <= 0 || d.IsScanned() {
		return false
	}
	select {
	case <-d.o.Estate.Released():
	default:
		return false // the process before writes there still
	}
	late := time.NewTimer(left)
	defer late.Stop()
	select {
	case <-d.scanned:
		return true
	case <-late.C:
	case <-ctx.Done():
	}
	return false
}

// weigh adds up all files, before anything is written, and removes temporary ones that were left.
func (d *Disk) measure(ctx context.Context) {
	var sum int64
	for i := range 256 {
		d.walk(ctx, fmt.Sprintf("%02x", i), func(_ chunkName, e fs.DirEntry) {
			if info, err := e.Info(); err == nil {
				sum += diskBlocks(info.Size())
			}
		})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files.unscanned = sum
}

// scan tells found what is in the folder. Of what is put meanwhile it takes no notice.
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

// scanFolder takes the objects of one folder one by one: all chunks of an object are in the same. What it needs to
// remember is 16 bytes for each file of the folder.
func (d *Disk) scanSubdir(ctx context.Context, subdir string) {
	var names []chunkName
	d.walk(ctx, subdir, func(c chunkName, _ fs.DirEntry) {
		if c.subdir() == subdir {
			names = append(names, c)
		}
	})
	slices.SortFunc(names, func(a, b chunkName) int { return cmp.Or(cmp.Compare(a.id, b.id), a.n-b.n) })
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

// walk calls f for each file of a folder that is the cache's.
func (d *Disk) walk(ctx context.Context, subdir string, f func(chunkName, fs.DirEntry)) {
	dir, err := os.Open(filepath.Join(d.o.Dir, subdir))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err != nil {
		d.backoff.count(err)
		return
	}
	defer dir.Close() //nolint:errcheck // only read
	for ctx.Err() == nil {
		entries, _ := dir.ReadDir(scanBatch) // none at the end, and after an error
		if len(entries) == 0 {
			return
		}
		for _, e := range entries {
			if c, tag, ok := parseName(e.Name()); ok && e.Type().IsRegular() {
				d.visit(subdir, c, tag, e, f)
			}
		}
	}
}

// visit calls f for a file of the cache, and removes it if it is a temporary one of another process: there is no other.
func (d *Disk) visit(subdir string, c chunkName, tag string, e fs.DirEntry, f func(chunkName, fs.DirEntry)) {
	switch tag {
	case d.tempTag:
	case "":
		f(c, e)
	default:
		d.discard(filepath.Join(d.o.Dir, subdir, e.Name()))
	}
}

// scanObject reads the heads of an object's files, and takes in those that are right.
func (d *Disk) scanObject(names []chunkName, buf []byte) {
	if d.wasAddedDuringScan(names[0].id) {
		return
	}
	if o := d.readObject(names, buf, d.reject); o != nil {
		d.addScanned(o)
	}
}

// gather makes an object of what its files say, each of which is busy. bad is told of files that are not right, or
// of no use, with their sizes; the object is nil if all are.
func (d *Disk) readObject(names []chunkName, buf []byte, bad func(chunkName, int64, error)) *diskObject {
	o := &diskObject{}
	var newest []byte
	for _, c := range names {
		h, size, err := d.readFileHeader(c, buf)
		if err != nil {
			bad(c, size, err)
			continue
		}
		o.insert(&diskFile{id: h.id, n: h.n, length: h.length, sum: h.sum, revision: h.revision, bodyOffset: h.bodyOffset, weight: h.size(),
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
		err = fmt.Errorf("%w: the meta of another object", errCorrupt)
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

// inspect reads and verifies the head of a file; size is that of the file.
func (d *Disk) readFileHeader(c chunkName, buf []byte) (h fileHeader, size int64, err error) {
	f, err := os.Open(d.path(c))
	if err != nil {
		return h, 0, err
	}
	defer f.Close() //nolint:errcheck // only read
	info, err := f.Stat()
	if err != nil {
		return h, 0, err
	}
	h, err = readHeader(f, info.Size(), buf)
	if err == nil && (chunkName{h.id, h.n}) != c {
		err = fmt.Errorf("%w: %s is another chunk", errCorrupt, f.Name())
	}
	return h, diskBlocks(info.Size()), err
}

// errPart is for files of what cannot be completed by slices, and is not whole: a
// crash cut its fill off.
var errIncomplete = errors.New("a part of what cannot be fetched in parts")

// reject removes a file that is not right, or of no use.
func (d *Disk) reject(c chunkName, size int64, err error) {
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

// discard removes a file that nobody knows.
func (d *Disk) discard(name string) {
	if err := d.unlink(name); err != nil {
		d.backoff.count(err)
	}
}

// takeIn puts an object into the table and tells of its chunks, or keeps a note of it. What has to go for them
// may be some of themselves.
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

// settled keeps a note of an object that nobody has been told of, if it can: its files are busy for the caller.
func (d *Disk) stubScanned(o *diskObject) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.replaceWithStub(o, true)
}

// announce tells of files, and lets go of them.
func (d *Disk) announce(files []*diskFile) {
	for _, f := range files {
		if m := d.metaToAnnounce(f); m != nil && d.protect(func() { d.found(m, f.n) }) != nil {
			d.locked(func() { d.markRemoving(f, true) })
		}
		d.release(f) // not before: if it was evicted meanwhile, Gone comes after found
	}
}

// register puts an object into the table, unless it was put meanwhile.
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
	}
	o.countCurrent()
	return true
}

// count counts the files that have the newest meta. mu is held, or nobody else knows the object.
func (o *diskObject) countCurrent() {
	o.current = 0
	for _, f := range o.files {
		if f.revision == o.revision {
			o.current++
		}
	}
}

// announced returns the meta to tell of a file with, nil if it is to go.
func (d *Disk) metaToAnnounce(f *diskFile) Record {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.removing {
		f.notifyGone = false
		return nil
	}
	return f.object.meta
}
