package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/inherit"
)

const (
	diskQueueBytes  = 64 << 20        // of bodies that wait to be written, or are being
	diskQueueLen    = 4096            // of them
	diskWriters     = 2               // more do not make a disk faster
	shutdownTimeout = 5 * time.Second // for what is still to be written when run is to end
)

var (
	errNotOnDisk  = errors.New("not on the disk")
	ErrUnverified = errors.New("not verified since the start") // Read verifies
	errDirInUse   = errors.New("it is in use by another process")
)

// A Disk is the tier of files: one per chunk, each with all that is known of its
// object, so that the folder alone is the store. It never makes anything wait but its
// own goroutines; what goes wrong is counted, logged once a minute, and costs hits,
// never answers. Its methods may be called by any goroutine.
//
// Files are written beside and renamed, so that a process that dies leaves nothing torn; nothing is
// synced, so that a machine that dies may: checksums tell. The sum of all files, the temporary ones
// included, stays within the limit; one that is removed while viewers still read it is no longer counted.
type Disk struct {
	o       DiskOptions
	index   *evictionIndex[fileRef] // its locks, and those of notes, are taken while mu is held, never the other way round
	stubs   *stubTable              // of objects that are not in files
	fs      fileSystem
	backoff diskBackoff
	backlog writeBacklog
	tempTag string            // of the temporary files of this process
	found   func(Record, int) // see run
	opened  time.Time
	scanned chan struct{} // closed when the folder has been read
	closed  atomic.Bool   // Run has ended: nothing in the folder is changed any more

	mu      sync.Mutex
	changed sync.Cond // there is work, or room, or an end
	lock    *os.File
	files   diskFiles
	work    diskWork
}

// diskFiles are what is on the disk, or on its way there. The disk's mu guards them.
type diskFiles struct {
	objects         map[uint64]*diskObject
	addedDuringScan map[uint64]struct{} // objects put while the folder is read, which does not look at them; nil afterwards
	bytes           int64               // of all files that are there, or are being written
	unscanned       int64               // of those that the reading of the folder has not come to
}

// diskWork is what the writers have to do. The disk's mu guards it.
type diskWork struct {
	queue       []*diskWrite  // to be written
	queuedBytes int64         // bytes of bodies whose done has not been called
	removals    []*diskFile   // to be removed
	stale       []*diskObject // no file of theirs has the newest meta
	updating    int           // of these, that are being written
	closing     bool          // nothing more is put
	aborted     bool          // nothing more is written
}

// diskCalls are what tests of faults replace.
type fileSystem struct {
	create func(name string) (*os.File, error)
	rename func(from, to string) error
	remove func(name string) error
	free   func(dir string) (free, total int64) // bytes of the file system
}

// A diskWrite is what put was told.
type diskWrite struct {
	f    *diskFile
	body []byte
	done func(ok bool)
}

// A diskPiece is one chunk of an object, on its way to the disk or there.
type diskChunk struct {
	Meta Record
	N    int    // which chunk of the object
	Body []byte // nil where only the rest is of interest
}

// DiskOptions are what a disk needs.
type DiskOptions struct {
	Dir     string
	Limit   int64  // bytes, files' overhead included
	Largest int64  // bytes of the longest body. A longer one may find no room
	Policy  string // of what goes when it is full
	Queue   int64  // bytes of bodies that may wait, diskQueueBytes at most; 0 is that
	Log     *zap.Logger
	Estate  *inherit.State          // of the folder's lock; nil: it is taken anew
	New     func() Record           // an empty record, to read one of a file into; a pointer
	Hash    func(key string) uint64 // the same for all ways to write a key
	Known   int                     // how many objects are known whole though nobody needs them; 0: all
	Wanted  func(Record) bool       // asked of what the folder has: whether found is to be told of it in any case
	Gone    func(Record, int)       // told of each chunk that is there no more, evicted or broken; not while a lock of the disk is held
}

// OpenDisk makes the folder if need be and locks it. It fails if another process has it, or nothing can be
// written there.
func OpenDisk(o DiskOptions) (*Disk, error) {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("cache folder %s: %w", o.Dir, err)
	}
	o.Dir = dir
	if o.Queue <= 0 || o.Queue > diskQueueBytes {
		o.Queue = diskQueueBytes
	}
	if o.Wanted == nil {
		o.Wanted = func(Record) bool { return false }
	}
	d := &Disk{o: o, opened: time.Now(), tempTag: rand.Text(), stubs: newStubTable(), scanned: make(chan struct{}), files: diskFiles{objects: map[uint64]*diskObject{}, addedDuringScan: map[uint64]struct{}{}}}
	d.index = newIndex[fileRef](o.Policy, o.Limit, diskBlocks(o.Largest)+diskBlock)
	d.fs = fileSystem{create: createFile, rename: os.Rename, remove: os.Remove, free: freeSpace}
	d.backoff.log = o.Log
	d.changed.L = &d.mu
	if err := d.lockDir(); err != nil {
		return nil, fmt.Errorf("cache folder %s: %w", o.Dir, err)
	}
	return d, nil
}

func createFile(name string) (*os.File, error) {
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
}

// claim makes the folder if need be, tries to write there, and locks it.
func (d *Disk) lockDir() error {
	if err := os.MkdirAll(d.o.Dir, 0o700); err != nil {
		return err
	}
	lock, err := d.o.Estate.Lock(filepath.Join(d.o.Dir, "lock"), lockFile)
	if err != nil {
		return err
	}
	probe := filepath.Join(d.o.Dir, d.tempTag+tempSuffix)
	f, err := createFile(probe)
	if err == nil {
		err = errors.Join(f.Close(), os.Remove(probe))
	}
	if err != nil {
		lock.Close() //nolint:errcheck // nothing was written
		return err
	}
	d.mu.Lock()
	old := d.lock
	d.lock = lock
	d.mu.Unlock()
	if old != nil {
		old.Close() //nolint:errcheck // nothing was written
	}
	return nil
}

// Run writes what is put, removes what must go, and first reads the folder: found is
// told of each chunk with the newest meta of its object that any of its files has. Beyond Known objects it keeps
// notes, and found is told once somebody asks (rouse).
// It ends, and unlocks the folder, when ctx is done and all that was put until then is written (at most 5 s,
// unless the system does not come back from a write). Afterwards the folder is only read: it may be that of another
// process. It begins when the one before has ended in this way.
func (d *Disk) Run(ctx context.Context, found func(Record, int)) error {
	d.found = found
	select {
	case <-d.o.Estate.Released():
	case <-ctx.Done():
	}
	d.measure(ctx)
	var writers sync.WaitGroup
	for range diskWriters {
		writers.Go(d.runWriter)
	}
	d.scan(ctx)
	<-ctx.Done()
	d.setFlag(&d.work.closing)
	abort := time.AfterFunc(shutdownTimeout, d.abort)
	writers.Wait()
	abort.Stop()
	d.closed.Store(true)
	var lock *os.File
	d.locked(func() { lock = d.lock })
	return lock.Close()
}

// Left reports whether Run has ended.
func (d *Disk) IsClosed() bool { return d.closed.Load() }

func (d *Disk) abort() { d.setFlag(&d.work.aborted) }

// end sets one of the flags, which are guarded by mu, and lets everybody see it.
func (d *Disk) setFlag(flag *bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	*flag = true
	d.changed.Broadcast()
}

// put queues a piece to be written; done is called when Body is not needed any more,
// with whether it is on the disk. A queue that is full refuses at once: done may be
// called before put returns.
func (d *Disk) put(p diskChunk, done func(ok bool)) {
	if there, queued := d.enqueue(p, done); !queued {
		done(there)
	}
}

func (d *Disk) enqueue(p diskChunk, done func(ok bool)) (there, queued bool) {
	paused := d.backoff.isPaused()
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.find(p.Meta.Stored().ID, p.N); f != nil {
		return f.stored && !f.removing, false // a chunk's bytes never change
	}
	n := int64(len(p.Body))
	if paused || d.work.closing || len(d.work.queue) >= diskQueueLen || d.work.queuedBytes > 0 && d.work.queuedBytes+n > d.o.Queue {
		return false, false
	}
	d.work.queuedBytes += n
	d.work.queue = append(d.work.queue, &diskWrite{d.addFile(p), p.Body, done})
	d.changed.Broadcast()
	return false, true
}

// hasTime reports whether the disk is to be given what it has refused before: new chunks have half of
// the queue.
func (d *Disk) hasQueueRoom() bool {
	paused := d.backoff.isPaused()
	d.mu.Lock()
	defer d.mu.Unlock()
	return !paused && !d.work.closing && len(d.work.queue) < diskQueueLen/2 && d.work.queuedBytes <= d.o.Queue/2
}

// Update tells that an object's meta has changed.
func (d *Disk) Update(m Record) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if o := d.files.objects[m.Stored().ID]; o != nil {
		d.setMeta(o, m)
	}
}

// Remove takes chunks of an object away, or all there are if none is named. Gone is not told.
func (d *Disk) Remove(id uint64, n ...int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	o := d.files.objects[id]
	if o == nil {
		return
	}
	for _, f := range o.selectFiles(n) {
		d.scheduleRemoval(f, false)
	}
}

// Holds is how many bytes of an object's body are on the disk.
func (d *Disk) BodyBytes(id uint64) (n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if o := d.files.objects[id]; o != nil {
		for _, f := range o.files {
			if f.stored && !f.removing {
				n += f.length
			}
		}
	}
	return n
}

// Used is the bytes on the disk.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.files.bytes + d.files.unscanned
}

// Failures is how often something went wrong on the disk.
func (d *Disk) Failures() uint64 { return d.backoff.failures() }

// Fault counts what went wrong in the folder, or because of the disk, elsewhere.
func (d *Disk) ReportError(err error) { d.backoff.count(err) }

// Paused reports whether nothing is written now, since the disk has failed.
func (d *Disk) Paused() bool { return d.backoff.isPaused() }

// Dir is the folder, an absolute path.
func (d *Disk) Dir() string { return d.o.Dir }

// protect calls f and returns a panic in it as an error. The disk's goroutines call the file system, the record's
// encoder and the callbacks through it, so that a panic costs one file.
func (d *Disk) protect(f func()) (err error) {
	defer proxy.Recover(d.o.Log, proxy.ScopeFill, func(e error) { err = e })
	f()
	return nil
}

// locked calls f with mu held.
func (d *Disk) locked(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}
