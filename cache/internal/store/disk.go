package store

import (
	"cmp"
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

	"weir/cache/internal/store/popularity"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/host"
	"weir/proxy/sys/inherit"
	"weir/proxy/sys/osfile"
)

const (
	diskQueueBytes  = 64 << 20        // bytes queued or being written
	diskQueueLen    = 4096            // chunks queued
	diskWriters     = 2               // more writers do not increase throughput
	shutdownTimeout = 5 * time.Second // for flushing the queue
)

var (
	errNotOnDisk  = errors.New("chunk is not on disk")
	ErrUnverified = errors.New("checksum not verified since startup") // Read or Verify must come first
	errDirInUse   = osfile.ErrInUse
)

// A Disk is the on-disk cache tier. Each chunk is one file that also holds its object's metadata, so there is no
// separate index file. Writes are asynchronous. Errors are counted, logged once a minute, and cause cache misses but no
// failed responses. It is safe for concurrent use.
//
// Files are written under a temporary name and renamed, so a process crash leaves no torn file. They are not synced, so
// a machine crash can; checksums detect that. All files together, including temporary ones, stay within the limit. A
// deleted file that a viewer still has open is not counted.
type Disk struct {
	o        DiskOptions
	index    evictionPolicy[diskFileRef] // its locks, and those of stubs, are acquired after mu
	stubs    *diskStubIndex              // objects that are not in files
	fs       fileSystem
	backoff  diskBackoff
	reads    outcome.DiskMeter
	writes   outcome.DiskMeter
	backlog  writeRetryBacklog
	tempTag  string                    // identifies this process's temporary files
	found    func(MetadataRecord, int) // see Run
	scanned  chan struct{}             // closed when the startup scan is complete
	closed   atomic.Bool               // Run has returned, and the directory is no longer modified
	isAbsent atomic.Bool               // see DiskOptions.Mounted

	released     <-chan struct{}  // closed when the old process of an upgrade no longer writes to the directory
	scanDeadline func() time.Time // of AwaitScan; the first call sets it

	estimate    *popularity.Estimate // nil with 2Q and LRU
	victimScore atomic.Uint64        // a float64; see isWorthWriting

	mu      sync.Mutex
	changed sync.Cond // signals new work, freed space or shutdown
	lock    *os.File
	files   diskInventory
	work    writerQueues
}

// diskInventory tracks the loaded objects and the space in use. It is guarded by Disk.mu.
type diskInventory struct {
	objects         map[uint64]*diskObject
	addedDuringScan map[uint64]struct{}  // objects that the scan must skip; nil after the scan
	evicted         map[chunkFileID]bool // files that have left the eviction index, and are not deleted yet
	bytes           int64                // size of all known files, including those being written
	unscanned       int64                // size of the files that the scan has not reached
}

// writerQueues holds the job queues of the writer goroutines. It is guarded by Disk.mu.
type writerQueues struct {
	queue       []*diskWrite  // chunks to write
	queuedBytes int64         // bytes queued or being written
	removals    []*chunkFile  // files to delete
	removing    int           // files that are marked for deletion, whether queued or not
	unsynced    [256]bool     // subdirectories in which a file has been deleted since the last SyncRemovals
	stale       []*diskObject // objects whose current metadata is in none of their files
	updating    int           // metadata updates in progress
	closing     bool          // accept no more chunks
	aborted     bool          // fail the remaining writes
}

// fileSystem holds the OS calls that tests replace to inject faults.
type fileSystem struct {
	create func(name string) (*os.File, error)
	rename func(from, to string) error
	remove func(name string) error
	free   func(dir string) (free, total int64) // free and total bytes of the file system
}

// A diskWrite is a queued chunk write and its completion callback.
type diskWrite struct {
	f    *chunkFile
	body []byte
	done func(ok bool)
}

// A chunkWriteRequest is one chunk to write, with the metadata of its object.
type chunkWriteRequest struct {
	Meta MetadataRecord
	N    int // chunk number
	Body []byte
}

// DiskOptions configure a Disk.
type DiskOptions struct {
	Dir     string
	Limit   int64  // bytes, including file headers
	Largest int64  // size of the largest chunk; larger ones may be rejected
	Policy  string // eviction policy: "popularity", "2q" or "lru"
	RAM     *RAM   // required with "popularity": a tier of that policy, whose estimate the disk shares
	Queue   int64  // bytes in the write queue; 0 or more than 64 MiB means 64 MiB
	Log     *zap.Logger
	Estate  *inherit.State            // passes the directory lock on in an upgrade; may be nil
	New     func() MetadataRecord     // returns a pointer to an empty record to decode into
	Hash    func(key string) uint64   // must be equal for all spellings of a key
	Known   int                       // idle objects to keep loaded; 0 means all
	Wanted  func(MetadataRecord) bool // reports whether the scan must load an object even above Known
	Gone    func(MetadataRecord, int) // called, without a lock, for each evicted or corrupt chunk

	// If Mounted is set, OpenDisk accepts a directory that is not available yet. Run waits for it, and then calls
	// Mounted before it reads any file.
	Mounted func()
}

// OpenDisk creates the cache directory if necessary, and locks it. It fails if another process has the lock or the
// directory is not writable.
func OpenDisk(o DiskOptions) (*Disk, error) {
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("cache directory %s: %w", o.Dir, err)
	}
	o.Dir = dir
	if o.Queue <= 0 || o.Queue > diskQueueBytes {
		o.Queue = diskQueueBytes
	}
	if o.Wanted == nil {
		o.Wanted = func(MetadataRecord) bool { return false }
	}
	d := &Disk{
		o: o, tempTag: rand.Text(), stubs: newStubTable(), scanned: make(chan struct{}),
		files: diskInventory{
			objects: map[uint64]*diskObject{}, addedDuringScan: map[uint64]struct{}{}, evicted: map[chunkFileID]bool{},
		},
	}
	d.released = o.Estate.CacheReleased()
	d.scanDeadline = sync.OnceValue(func() time.Time { return time.Now().Add(scanWaitTimeout) })
	if o.Policy == popularityPolicy {
		d.estimate, o.RAM.hasDisk = o.RAM.estimate, true
		d.estimate.AddCapacity(o.Limit)
		d.index = newSampledIndex[diskFileRef](d.estimate, o.Limit)
	} else {
		d.index = newIndex[diskFileRef](o.Policy, o.Limit, diskBlocks(o.Largest)+diskBlock)
	}
	d.fs = fileSystem{create: createFile, rename: renameFile, remove: os.Remove, free: host.DiskSpace}
	d.backoff.log = o.Log
	d.changed.L = &d.mu
	switch err := d.lockDir(); {
	case err == nil:
	case o.Mounted == nil, errors.Is(err, errDirInUse):
		return nil, fmt.Errorf("cache directory %s: %w", o.Dir, err)
	default:
		o.Log.Warn("the cache directory is not available; using only RAM until it is", zap.Error(err))
		d.isAbsent.Store(true)
	}
	return d, nil
}

// awaitDir waits for a directory that was not available at the start, and reports whether it is now.
func (d *Disk) awaitDir(ctx context.Context) bool {
	for d.isAbsent.Load() && proxy.Sleep(ctx, time.Second) {
		if d.lockDir() == nil {
			d.o.Mounted()
			d.isAbsent.Store(false)
		}
	}
	return !d.isAbsent.Load()
}

func createFile(name string) (*os.File, error) {
	return openRegular(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
}

// lockDir creates the directory if necessary, locks it and checks that it is writable.
func (d *Disk) lockDir() error {
	if err := os.MkdirAll(d.o.Dir, 0o700); err != nil {
		return err
	}
	lock, err := d.o.Estate.Lock(filepath.Join(d.o.Dir, "lock"), osfile.Lock)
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

// Run scans the directory, and writes and deletes files until ctx is done. In an upgrade, it first waits for the
// previous process to release the directory.
//
// found is called for each chunk with the newest metadata in any of its object's files. Objects beyond
// DiskOptions.Known are kept as stubs, and reported when LoadStubs loads them.
//
// When ctx is done, Run flushes the queue for up to 5 s, or longer if a system call hangs, and unlocks the directory.
// After that the Disk only reads, because another process may own the directory.
func (d *Disk) Run(ctx context.Context, found func(MetadataRecord, int)) error {
	d.found = found
	proxy.Wait(ctx, d.released)
	if !d.awaitDir(ctx) {
		d.closed.Store(true)
		return nil
	}
	d.measure(ctx)
	var writers sync.WaitGroup
	for range diskWriters {
		writers.Go(d.runWriter)
	}
	d.scan(ctx)
	<-ctx.Done()
	d.setFlag(&d.work.closing)
	abort := time.AfterFunc(shutdownTimeout, func() { d.setFlag(&d.work.aborted) })
	writers.Wait()
	abort.Stop()
	d.closed.Store(true)
	var lock *os.File
	d.locked(func() { lock = d.lock })
	return lock.Close()
}

// IsClosed reports whether Run has stopped writing.
func (d *Disk) IsClosed() bool { return d.closed.Load() }

// setFlag sets a flag that is guarded by mu, and wakes the writers.
func (d *Disk) setFlag(flag *bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	*flag = true
	d.changed.Broadcast()
}

// put queues a chunk for writing. done is called, with whether the chunk is on disk, once p.Body is no longer needed.
// If the queue is full, done is called before put returns.
func (d *Disk) put(p chunkWriteRequest, done func(ok bool)) {
	if there, queued := d.enqueue(p, done); !queued {
		done(there)
	}
}

func (d *Disk) enqueue(p chunkWriteRequest, done func(ok bool)) (there, queued bool) {
	paused := d.Paused()
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.find(p.Meta.Stored().ID, p.N); f != nil {
		return f.isLive(), false // chunks are immutable, so never write one twice
	}
	n := int64(len(p.Body))
	if paused || d.work.closing || len(d.work.queue) >= diskQueueLen ||
		d.work.queuedBytes > 0 && d.work.queuedBytes+n > d.o.Queue {
		return false, false
	}
	d.work.queuedBytes += n
	d.work.queue = append(d.work.queue, &diskWrite{d.addFile(p), p.Body, done})
	d.changed.Broadcast()
	return false, true
}

// hasQueueRoom reports whether the write queue has room to retry chunks that it rejected earlier. Retries may fill only
// half of the queue, to leave room for new chunks.
func (d *Disk) hasQueueRoom() bool {
	paused := d.Paused()
	d.mu.Lock()
	defer d.mu.Unlock()
	return !paused && !d.work.closing && len(d.work.queue) < diskQueueLen/2 && d.work.queuedBytes <= d.o.Queue/2
}

// Refresh schedules writing an object's changed metadata to disk. It asks for the current one under its lock, so that
// concurrent changes cannot overtake each other.
func (d *Disk) Refresh(current func() MetadataRecord) {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := current()
	if o := d.files.objects[m.Stored().ID]; o != nil {
		d.setMeta(o, m)
	}
}

// Remove deletes the given chunks of an object, or all of them if none are given. It does not call DiskOptions.Gone.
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

// BodyBytes returns how many bytes of an object's body are on disk.
func (d *Disk) BodyBytes(id uint64) (n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if o := d.files.objects[id]; o != nil {
		for _, f := range o.files {
			if f.isLive() {
				n += f.length
			}
		}
	}
	return n
}

// Used returns the size of all files in bytes.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.files.bytes + d.files.unscanned
}

// Failures returns the number of disk errors so far.
func (d *Disk) Failures() uint64 { return d.backoff.failures() }

// ReportError counts and logs a disk error that occurred outside this package.
func (d *Disk) ReportError(err error) { d.backoff.count(err) }

// Paused reports whether writes are suspended after a disk error.
func (d *Disk) Paused() bool { return d.isAbsent.Load() || d.backoff.isPaused() }

// Dir returns the absolute path of the cache directory.
func (d *Disk) Dir() string { return d.o.Dir }

// protect calls f, and returns an error if f panics. The disk's goroutines use it for file system calls, metadata
// encoding and callbacks, so that a panic loses only one file.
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

// Slowness describes the recent reads or writes if they were slow, and otherwise returns "".
func (d *Disk) Slowness() string { return cmp.Or(d.reads.Problem("reads"), d.writes.Problem("writes")) }
