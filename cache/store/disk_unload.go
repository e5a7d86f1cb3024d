package store

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
)

// Of most objects on the disk nothing is in memory but a note and their places in the index. They are lulled
// when nobody needs them, and roused when somebody asks: then their files say again what they are.

// Known is how many objects are known whole.
func (d *Disk) NumLoaded() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.files.objects)
}

// Noted is how many objects there are of which only a note is kept.
func (d *Disk) NumStubs() int { return int(d.stubs.count.Load()) }

// Sleeps reports whether there is a note of a key.
func (d *Disk) HasStub(key string) bool { return d.NumStubs() > 0 && d.stubs.has(d.o.Hash(key)) }

// Scanned is closed when the folder has been read.
func (d *Disk) Scanned() <-chan struct{} { return d.scanned }

// HasRead reports whether the folder has been read.
func (d *Disk) IsScanned() bool {
	select {
	case <-d.scanned:
		return true
	default:
		return false
	}
}

// Crowded reports whether more objects are known whole than there are to be.
func (d *Disk) ShouldUnload() bool { return d.o.Known > 0 && d.NumLoaded() > d.o.Known }

// Lull keeps a note of an object, and forgets all else. It is false if m is not what stands on the disk, or
// something is being done to its files.
func (d *Disk) Unload(m Record) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.files.objects[m.Stored().ID]
	return o != nil && o.meta == m && d.replaceWithStub(o, false)
}

// reduce puts a note in the place of an object, if all its files are there, and busy or not. mu is held.
func (d *Disk) replaceWithStub(o *diskObject, busy bool) bool {
	if o.stale || o.current == 0 {
		return false
	}
	m := o.meta.Stored()
	n := objectStub{id: m.ID, verified: true}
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

// Rouse has found told of all objects whose keys mean the same as this one, if there are notes of any. It reads their
// files.
func (d *Disk) LoadStubs(key string) (any bool) {
	if d.NumStubs() == 0 {
		return false
	}
	hash := d.o.Hash(key)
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

// recall makes an object known again. What cannot be read now stays a note.
func (d *Disk) loadStub(hash uint64, n objectStub, buf []byte) {
	later := false
	o := d.readObject(n.names(), buf, func(c chunkName, size int64, err error) {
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

// A fileRef is what the index knows of a file, without pointers.
type fileRef struct {
	id        uint64
	n, blocks uint32
}

func (f *diskFile) ref(weight int64) fileRef {
	return fileRef{f.id, uint32(f.n), uint32(weight / diskBlock)}
}

func (s fileRef) name() chunkName { return chunkName{s.id, int(s.n)} }

// erase removes a file of which there was only a note.
func (d *Disk) removeStubFile(c chunkName, size int64) {
	if s, ok := d.index.remove(c.key()); ok {
		size = int64(s.blocks) * diskBlock
	}
	d.discard(d.path(c))
	d.mu.Lock()
	defer d.mu.Unlock()
	d.files.bytes -= size
	d.changed.Broadcast()
}

// condemned returns a file that is to go. It is nil if there was only a note of it: then it has gone.
func (d *Disk) resolveEvicted(s fileRef) *diskFile {
	c := s.name()
	if f := d.findLocked(c); f != nil {
		return f
	}
	_, m, err := d.readRecord(c, make([]byte, diskBlock))
	if err == nil && !d.stubs.drop(d.o.Hash(m.Stored().Key), c) { // its object may have other chunks
		d.LoadStubs(m.Stored().Key)
		if f := d.findLocked(c); f != nil {
			return f
		}
	}
	d.removeStubFile(c, int64(s.blocks)*diskBlock)
	return nil
}

func (d *Disk) findLocked(c chunkName) *diskFile {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.find(c.id, c.n)
}

// tell reads what a file says of its object.
func (d *Disk) readRecord(c chunkName, buf []byte) (h fileHeader, m Record, err error) {
	if h, _, err = d.readFileHeader(c, buf); err == nil {
		m, err = decode(h.meta, d.o.New())
	}
	return h, m, err
}

// EachAsleep calls f with what the files say of each object of which there is a note, and with the numbers of its chunks,
// until it returns false. It reports whether it has come to all of them. With rests it works a fifth of the time only, for the sake of others.
func (d *Disk) EachStub(ctx context.Context, throttle bool, f func(m Record, chunks []int) bool) (all bool) {
	all = true
	buf := make([]byte, diskBlock)
	for i := range d.stubs.shards {
		began, stubs := time.Now(), d.stubs.shards[i].list()
		for _, n := range stubs {
			_, m, err := d.readRecord(n.names()[0], buf)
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
