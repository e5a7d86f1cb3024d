package store

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"
)

// A diskObject is what the disk knows of an object of which it has chunks. disk.mu guards it.
type diskObject struct {
	meta     Record // the newest
	revision uint32 // of meta
	current  int    // how many files have it
	stale    bool   // it is in disk.stale
	files    []*diskFile
}

// A diskFile is a chunk that is on the disk, or is to be written. disk.mu guards what may change.
//
// Who sets busy has it to himself, and lets go by release: he alone writes, replaces
// or removes the file, also if it is to die meanwhile. It stays in the table until the file
// is gone, so that no two files of a name ever meet.
type diskFile struct {
	object *diskObject
	id     uint64
	n      int
	length int64  // of the body
	sum    uint64 // of the body

	revision   uint32 // of the meta in the file
	bodyOffset int64  // where the body begins; see openFile
	weight     int64  // bytes on the disk; 0 while there is no file
	stored     bool   // it can be read
	verified   bool   // since the start
	busy       bool
	removing   bool
	notifyGone bool // Gone is to be told
}

func (f *diskFile) name() chunkName { return chunkName{f.id, f.n} }

func (f *diskFile) key() uint64 { return f.name().key() }

// live is whether the file is there and will be.
func (f *diskFile) isLive() bool { return f.stored && !f.removing }

// search returns where the file of a chunk is, or would be.
func (o *diskObject) search(n int) (int, bool) {
	return slices.BinarySearchFunc(o.files, n, func(f *diskFile, n int) int { return f.n - n })
}

// chosen returns the files of these chunks, all if there are none.
func (o *diskObject) selectFiles(n []int) []*diskFile {
	if len(n) == 0 {
		return slices.Clone(o.files)
	}
	var files []*diskFile
	for _, n := range n {
		if i, ok := o.search(n); ok {
			files = append(files, o.files[i])
		}
	}
	return files
}

// find returns the file of a chunk, nil if there is none. mu is held.
func (d *Disk) find(id uint64, n int) *diskFile {
	o := d.files.objects[id]
	if o == nil {
		return nil
	}
	i, ok := o.search(n)
	if !ok {
		return nil
	}
	return o.files[i]
}

// lookup returns the file of a chunk that can be read. verified asks for one that need not be verified any more.
func (d *Disk) lookup(id uint64, n int, verified bool) (*diskFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch f := d.find(id, n); {
	case f == nil, !f.isLive():
		return nil, errNotOnDisk
	case verified && !f.verified:
		return nil, ErrUnverified
	default:
		return f, nil
	}
}

func (d *Disk) markVerified(f *diskFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.verified = true
}

// admit puts a new, busy file for a piece into the table. mu is held.
func (d *Disk) addFile(p diskChunk) *diskFile {
	id := p.Meta.Stored().ID
	o := d.files.objects[id]
	if o == nil {
		o = &diskObject{meta: p.Meta}
		d.files.objects[id] = o
		if d.files.addedDuringScan != nil {
			d.files.addedDuringScan[id] = struct{}{}
		}
	} else if isNewer(p.Meta.Stored(), o.meta.Stored()) {
		d.setMeta(o, p.Meta)
	}
	return o.insert(&diskFile{id: id, n: p.N, length: int64(len(p.Body)), busy: true})
}

func (o *diskObject) insert(f *diskFile) *diskFile {
	f.object = o
	i, _ := o.search(f.n)
	o.files = slices.Insert(o.files, i, f)
	return f
}

// newer is whether a piece came with a meta that update was not told of, but should
// have been.
func isNewer(a, b *Meta) bool {
	return a.Answered.After(b.Answered) || a.Answered.Equal(b.Answered) && a.Size >= 0 && b.Size < 0
}

// renewed gives an object another meta. mu is held.
func (d *Disk) setMeta(o *diskObject, m Record) {
	if o.meta != m {
		o.meta = m
		o.revision++
		o.current = 0
		d.scheduleUpdate(o)
	}
}

// settle sees to it that a file of the object has the newest meta. mu is held.
func (d *Disk) scheduleUpdate(o *diskObject) {
	if o.current == 0 && !o.stale && o.firstIdleFile() != nil {
		o.stale = true
		d.work.stale = append(d.work.stale, o)
		d.changed.Broadcast()
	}
}

// lowest returns the first file that can be changed.
func (o *diskObject) firstIdleFile() *diskFile {
	for _, f := range o.files {
		if f.isLive() && !f.busy {
			return f
		}
	}
	return nil
}

// born says that a file is there now, unless it was to die meanwhile. mu is held.
func (d *Disk) markStored(f *diskFile) bool {
	if f.removing {
		return false
	}
	f.stored = true
	if f.revision == f.object.revision {
		f.object.current++
	}
	return true
}

// kill ends the life of a file; whether it is the caller who has to remove it is returned. mu is held.
func (d *Disk) markRemoving(f *diskFile, report bool) (owned bool) {
	if f.removing {
		return false
	}
	f.removing, f.notifyGone = true, report
	if f.stored && f.revision == f.object.revision {
		f.object.current--
	}
	d.scheduleUpdate(f.object)
	d.changed.Broadcast()
	return !f.busy
}

// doom lets a file be removed by a writer, soon. mu is held.
func (d *Disk) scheduleRemoval(f *diskFile, report bool) {
	if d.markRemoving(f, report) {
		d.index.remove(f.key())
		d.work.removals = append(d.work.removals, f)
	}
}

// release ends what a busy file was busy for.
func (d *Disk) release(f *diskFile) {
	var dying bool
	d.locked(func() {
		f.busy = false
		if dying = f.removing; !dying {
			d.scheduleUpdate(f.object)
		}
	})
	if dying {
		d.index.remove(f.key())
		d.removeFile(f)
	}
}

// forget takes a file out of the table. mu is held.
func (d *Disk) dropFile(f *diskFile) {
	o := f.object
	if i, ok := o.search(f.n); ok {
		o.files = slices.Delete(o.files, i, i+1)
	}
	if len(o.files) == 0 {
		delete(d.files.objects, f.id)
	}
	d.files.bytes -= f.weight
	d.changed.Broadcast()
}

// bury removes the file of one that is dying and that nobody else will. If the
// disk does not let it, it is tried again after the pause.
func (d *Disk) removeFile(f *diskFile) {
	var err error
	if f.weight > 0 {
		err = d.unlink(d.path(f.name()))
	}
	if err != nil {
		d.pause(err)
	}
	var report bool
	var m Record
	d.locked(func() {
		report, m = f.notifyGone, f.object.meta
		f.notifyGone = false
		if err != nil {
			d.work.removals = append(d.work.removals, f)
		} else {
			d.dropFile(f)
		}
	})
	if report {
		_ = d.protect(func() { d.o.Gone(m, f.n) }) // the panic is logged, and the file is gone either way
	}
}

// unlink removes a file, if it is one and there.
func (d *Disk) unlink(name string) error {
	if d.closed.Load() {
		return nil
	}
	err := d.fs.remove(name)
	if err == nil {
		return nil
	}
	if info, staterr := os.Lstat(name); errors.Is(staterr, fs.ErrNotExist) || staterr == nil && !info.Mode().IsRegular() {
		return nil
	}
	return err
}

// pause counts a failure and stops writing for a while.
func (d *Disk) pause(err error) {
	time.AfterFunc(d.backoff.pause(err), d.wake)
	d.wake()
}

// wake lets everybody look again.
func (d *Disk) wake() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed.Broadcast()
}
