package store

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"weir/cache/internal/store/popularity"
	"weir/proxy"
)

// For most objects on disk, memory holds only a stub and the entries in the eviction index. An idle object is unloaded
// to a stub, and loaded again from its file headers when it is requested.

// NumLoaded returns the number of objects whose metadata is in memory.
func (d *Disk) NumLoaded() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.files.objects)
}

// NumStubs returns the number of unloaded objects.
func (d *Disk) NumStubs() int { return int(d.stubs.count.Load()) }

// HasStub reports whether key has an unloaded object.
func (d *Disk) HasStub(key string) bool { return d.NumStubs() > 0 && d.stubs.has(d.o.Hash(key)) }

// Scanned returns a channel that is closed when the startup scan is complete.
func (d *Disk) Scanned() <-chan struct{} { return d.scanned }

// IsScanned reports whether the startup scan is complete.
func (d *Disk) IsScanned() bool { return proxy.IsClosed(d.scanned) }

// ShouldUnload reports whether more objects are loaded than DiskOptions.Known allows.
func (d *Disk) ShouldUnload() bool { return d.o.Known > 0 && d.NumLoaded() > d.o.Known }

// Unload replaces an object with a stub. It returns false if m has not been written to disk yet, or a file of the
// object is busy.
func (d *Disk) Unload(m MetadataRecord) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.files.objects[m.Stored().ID]
	return o != nil && o.meta == m && d.replaceWithStub(o, false)
}

// replaceWithStub replaces o with a stub if its metadata is on disk, and all its files are stored and have the given
// busy state. mu must be held.
func (d *Disk) replaceWithStub(o *diskObject, busy bool) bool {
	if o.stale || o.current == 0 {
		return false
	}
	m := o.meta.Stored()
	n := diskObjectStub{id: m.ID, verified: true, isDivisible: m.Sliced && o.current == len(o.files)}
	for _, f := range o.files {
		if !f.isLive() || f.busy != busy || f.n >= maxStubChunks {
			return false
		}
		n.chunks |= 1 << f.n
		n.verified = n.verified && f.verified
	}
	d.stubs.add(d.o.Hash(m.Key), n)
	delete(d.files.objects, m.ID)
	return true
}

// LoadStubs loads the unloaded objects whose keys have the same hash as key, and calls Run's found for their chunks. It
// reads their files, and reports whether there were any.
func (d *Disk) LoadStubs(key string) (any bool) {
	return d.NumStubs() > 0 && d.loadStubs(d.o.Hash(key))
}

func (d *Disk) loadStubs(hash uint64) (any bool) {
	all, done, busy := d.stubs.take(hash)
	if busy != nil {
		<-busy
		return true
	}
	if done == nil {
		return false
	}
	defer done()
	buf := make([]byte, diskBlock)
	for _, n := range all {
		d.loadStub(hash, n, buf)
	}
	return true
}

// loadStub loads one object from its file headers. After a transient read error it keeps the stub.
func (d *Disk) loadStub(hash uint64, n diskObjectStub, buf []byte) {
	later := false
	o := d.readObject(n.names(), buf, func(c chunkFileID, size int64, err error) {
		if err != errIncomplete {
			d.backoff.count(err)
		}
		if later = later || err != errIncomplete && !isPermanent(err); !later {
			d.removeStubFile(c, size)
		}
	})
	switch {
	case later:
		d.stubs.add(hash, n)
		return
	case o == nil:
		return
	}
	for _, f := range o.files {
		f.verified = n.verified
	}
	files := slices.Clone(o.files)
	o.countCurrent()
	d.locked(func() { d.files.objects[o.meta.Stored().ID] = o })
	d.announce(files)
}

// A diskFileRef identifies a file in the eviction index. It has no pointers, so that the garbage collector need not
// scan it.
type diskFileRef struct {
	id        uint64
	stub      uint64 // the hash of the object's stub
	n, blocks uint32
	key       popularity.Key
}

// ref returns a file's entry for the eviction index. mu must be held.
func (d *Disk) ref(f *chunkFile, weight int64) diskFileRef {
	m := f.object.meta
	return diskFileRef{f.id, d.o.Hash(m.Stored().Key), uint32(f.n), uint32(weight / diskBlock), popularityKey(m, f.n)}
}

func (s diskFileRef) name() chunkFileID { return chunkFileID{s.id, int(s.n)} }

// removeStubFile deletes a file of an unloaded object.
func (d *Disk) removeStubFile(c chunkFileID, size int64) {
	if s, ok := d.index.remove(c.key()); ok {
		size = int64(s.blocks) * diskBlock
	}
	d.discard(d.path(c))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files.bytes -= size
	delete(d.files.evicted, c)
	d.changed.Broadcast()
}

// resolveEvicted returns the file that an evicted index entry refers to, loading its object if necessary. If the object
// can stay unloaded, resolveEvicted deletes the file and returns nil.
func (d *Disk) resolveEvicted(s diskFileRef) *chunkFile {
	c := s.name()
	if f, isUnloaded := d.findEvicted(c); !isUnloaded {
		return f
	}
	if !d.stubs.drop(s.stub, c) {
		d.loadStubs(s.stub)
	}
	if f, isUnloaded := d.findEvicted(c); !isUnloaded {
		return f
	}
	d.removeStubFile(c, int64(s.blocks)*diskBlock)
	return nil
}

// findEvicted returns the file of an evicted chunk. It is nil if the object is unloaded, or if the file has been
// deleted since the eviction. Its bytes must then not be subtracted again, and its name may already belong to a new
// file.
func (d *Disk) findEvicted(c chunkFileID) (f *chunkFile, isUnloaded bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.files.evicted[c] {
		return nil, false
	}
	f = d.find(c.id, c.n)
	return f, f == nil
}

// readRecord reads the metadata of an unloaded object from the first of its files that has not been evicted meanwhile.
func (d *Disk) readRecord(n diskObjectStub, buf []byte) (MetadataRecord, error) {
	for _, c := range n.names() {
		switch h, _, err := d.readFileHeader(c, buf); {
		case err == nil:
			return decode(h.meta, d.o.New())
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	return nil, fs.ErrNotExist
}

// EachStub calls f with the metadata and the chunk numbers of each unloaded object, until f returns false. It reads one
// file per object, and reports whether it visited all of them. With throttle, it sleeps 80% of the time, to leave the
// disk to viewers.
func (d *Disk) EachStub(ctx context.Context, throttle bool, f func(m MetadataRecord, chunks []int) bool) (all bool) {
	all = true
	buf := make([]byte, diskBlock)
	for i := range d.stubs.shards {
		began, stubs := time.Now(), d.stubs.shards[i].list()
		for _, n := range stubs {
			m, err := d.readRecord(n, buf)
			switch {
			case err != nil:
				all = all && isPermanent(err)
			case ctx.Err() != nil, !f(m, n.numbers()):
				return false
			}
		}
		if throttle && len(stubs) > 0 {
			proxy.Sleep(ctx, 4*time.Since(began))
		}
	}
	return all && ctx.Err() == nil
}
