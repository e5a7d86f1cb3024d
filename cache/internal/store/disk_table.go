package store

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"
)

// A diskObject is a loaded object that has chunks on disk. It is guarded by Disk.mu.
type diskObject struct {
	meta     MetadataRecord // the current metadata
	revision uint32         // of meta
	current  int            // number of files that hold this revision
	stale    bool           // queued in writerQueues.stale
	files    []*chunkFile
}

// A chunkFile is a chunk that is on disk or queued for writing. Its mutable fields are guarded by Disk.mu.
//
// The goroutine that sets busy owns the file until it calls release. Only the owner writes, replaces or deletes it,
// even if it is evicted meanwhile. The entry stays in the table until the file is deleted, so that two files never have
// the same name.
type chunkFile struct {
	object *diskObject
	id     uint64
	n      int
	length int64  // of the body
	sum    uint64 // of the body

	revision   uint32 // of the metadata in the file
	bodyOffset int64  // readers must not rely on it; see openFile
	weight     int64  // bytes on disk; 0 while there is no file
	stored     bool   // the file can be read
	verified   bool   // the checksum has been verified since startup
	busy       bool
	removing   bool
	notifyGone bool // call Gone after deleting it
}

func (f *chunkFile) name() chunkFileID { return chunkFileID{f.id, f.n} }

func (f *chunkFile) key() uint64 { return f.name().key() }

// isLive reports whether the file is stored and not being removed.
func (f *chunkFile) isLive() bool { return f.stored && !f.removing }

// search returns the index in o.files at which chunk n is or would be.
func (o *diskObject) search(n int) (int, bool) {
	return slices.BinarySearchFunc(o.files, n, func(f *chunkFile, n int) int { return f.n - n })
}

// selectFiles returns the files of the given chunks, or all files if n is empty.
func (o *diskObject) selectFiles(n []int) []*chunkFile {
	if len(n) == 0 {
		return slices.Clone(o.files)
	}
	var files []*chunkFile
	for _, n := range n {
		if i, ok := o.search(n); ok {
			files = append(files, o.files[i])
		}
	}
	return files
}

// find returns the file of a chunk, or nil. mu must be held.
func (d *Disk) find(id uint64, n int) *chunkFile {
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

// lookup returns the readable file of a chunk. If verified is set, it fails for a file whose checksum has not been
// checked.
func (d *Disk) lookup(id uint64, n int, verified bool) (*chunkFile, error) {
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

func (d *Disk) markVerified(f *chunkFile) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f.verified = true
}

// addFile adds an entry for the chunk that p will write to the in-memory table of files, and marks it busy. mu must be
// held.
func (d *Disk) addFile(p chunkWriteRequest) *chunkFile {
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
	return o.insert(&chunkFile{id: id, n: p.N, length: int64(len(p.Body)), busy: true})
}

func (o *diskObject) insert(f *chunkFile) *chunkFile {
	f.object = o
	i, _ := o.search(f.n)
	o.files = slices.Insert(o.files, i, f)
	return f
}

// isNewer reports whether the metadata a is more recent than b. A chunk write can bring newer metadata than Disk.Update
// has been given.
func isNewer(a, b *BaseMetadata) bool {
	return a.Answered.After(b.Answered) || a.Answered.Equal(b.Answered) && a.Size >= 0 && b.Size < 0
}

// setMeta replaces an object's metadata, and schedules writing it. mu must be held.
func (d *Disk) setMeta(o *diskObject, m MetadataRecord) {
	if o.meta != m {
		o.meta = m
		o.revision++
		o.current = 0
		d.scheduleUpdate(o)
	}
}

// scheduleUpdate queues a metadata update if none of the object's files has the current revision. mu must be held.
func (d *Disk) scheduleUpdate(o *diskObject) {
	if o.current == 0 && !o.stale && o.firstIdleFile() != nil {
		o.stale = true
		d.work.stale = append(d.work.stale, o)
		d.changed.Broadcast()
	}
}

// firstIdleFile returns the first live file that is not busy, or nil.
func (o *diskObject) firstIdleFile() *chunkFile {
	for _, f := range o.files {
		if f.isLive() && !f.busy {
			return f
		}
	}
	return nil
}

// markStored makes a newly written file readable. It returns false if the file was removed during the write. mu must be
// held.
func (d *Disk) markStored(f *chunkFile) bool {
	if f.removing {
		return false
	}
	f.stored = true
	if f.revision == f.object.revision {
		f.object.current++
	}
	return true
}

// markRemoving marks a file for deletion, and reports whether the caller must delete it. If the file is busy, release
// does that. mu must be held.
func (d *Disk) markRemoving(f *chunkFile, report bool) (owned bool) {
	if f.removing {
		return false
	}
	f.removing, f.notifyGone = true, report
	d.work.removing++
	if f.stored && f.revision == f.object.revision {
		f.object.current--
	}
	d.scheduleUpdate(f.object)
	d.changed.Broadcast()
	return !f.busy
}

// scheduleRemoval queues a file for deletion by a writer. mu must be held.
func (d *Disk) scheduleRemoval(f *chunkFile, report bool) {
	if d.markRemoving(f, report) {
		d.index.remove(f.key())
		d.work.removals = append(d.work.removals, f)
	}
}

// release clears a file's busy flag, and deletes the file if it was marked for deletion meanwhile.
func (d *Disk) release(f *chunkFile) {
	var removing bool
	d.locked(func() {
		f.busy = false
		if removing = f.removing; !removing {
			d.scheduleUpdate(f.object)
		}
	})
	if removing {
		d.index.remove(f.key())
		d.removeFile(f)
	}
}

// dropFile removes a deleted file from the table. mu must be held.
func (d *Disk) dropFile(f *chunkFile) {
	if f.removing {
		d.work.removing--
		d.work.unsynced[f.name().id>>56] = true
	}
	o := f.object
	if i, ok := o.search(f.n); ok {
		o.files = slices.Delete(o.files, i, i+1)
	}
	if len(o.files) == 0 {
		delete(d.files.objects, f.id)
	}
	d.files.bytes -= f.weight
	delete(d.files.evicted, f.name())
	d.changed.Broadcast()
}

// removeFile deletes a file that the caller has marked for deletion. On failure, it pauses writes and queues the file
// again.
func (d *Disk) removeFile(f *chunkFile) {
	var err error
	if f.weight > 0 {
		err = d.unlink(d.path(f.name()))
	}
	if err != nil {
		d.pause(err)
	}
	var report bool
	var m MetadataRecord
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

// unlink deletes a regular file. It succeeds if there is none, and does nothing once the Disk is closed.
func (d *Disk) unlink(name string) error {
	if d.closed.Load() {
		return nil
	}
	err := d.fs.remove(name)
	if err == nil {
		return nil
	}
	if info, staterr := os.Lstat(name); errors.Is(staterr, fs.ErrNotExist) ||
		staterr == nil && !info.Mode().IsRegular() {
		return nil
	}
	return err
}

// pause counts an error and suspends writes for the backoff time.
func (d *Disk) pause(err error) {
	time.AfterFunc(d.backoff.pause(err), d.wake)
	d.wake()
}

// wake wakes the goroutines that wait on d.changed.
func (d *Disk) wake() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed.Broadcast()
}
