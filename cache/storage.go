package cache

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/proxy"
)

// A storage combines the object table with the RAM and disk tiers, and is their store.CacheCallbacks. It knows nothing
// of viewers or freshness.
type storage struct {
	table        *objectTable
	tiers        store.Tiers
	diskLease    *diskWriteLease
	budget       *store.MemoryBudget
	unloadCursor int         // the next table shard for unloadIdle; only maintain uses it
	hasLegacy    atomic.Bool // the disk has files from an earlier release
	background   *taskGroup
	source       rangeFetcher
}

var _ store.CacheCallbacks = (*storage)(nil)

// insert is objectTable.insert, and invalidates the objects that o replaces.
func (s *storage) insert(o *object, f *cacheFill) {
	isShared := o.meta.Load().Requester != sharing.ByOwner
	for _, old := range s.table.insert(o, f) {
		if isShared {
			s.keepForLeader(old)
		}
		old.Invalidate()
	}
}

// keepForLeader keeps the new copy of an own fill readable until its leader has had time to open it. A crowd replaces
// that copy at once, and the leader's link may not work a second time.
func (s *storage) keepForLeader(o *object) {
	m := o.meta.Load()
	delay := store.OrphanTimeout - time.Since(m.Answered)
	if m.Requester != sharing.ByOwner || delay <= 0 {
		return
	}
	release := o.Hold()
	isStarted := s.Spawn(func(ctx context.Context) {
		defer release()
		proxy.Sleep(ctx, delay)
	})
	if !isStarted {
		release()
	}
}

// Forget implements store.CacheCallbacks.
func (s *storage) Forget(info store.MetadataProvider) { s.table.remove(info.(*object)) }

// Release implements store.CacheCallbacks.
func (s *storage) Release(info store.MetadataProvider, unload func() bool) bool {
	return s.table.unload(info.(*object), unload)
}

// Spawn implements store.CacheCallbacks.
func (s *storage) Spawn(work func(context.Context)) bool {
	return s.background.spawn(func() { work(s.background.ctx) })
}

// A rangeFetcher fetches missing ranges of cached objects.
type rangeFetcher interface {
	// readRange calls read with the requested bytes. The context passed to read is canceled if the origin stalls.
	readRange(ctx context.Context, r sliceRequest, read func(context.Context, io.Reader) error) error
}

// A diskWriteLease controls how long the disk tier may write to its directory.
type diskWriteLease struct {
	ctx    context.Context // canceled when Run ends or Yield is called
	cancel context.CancelFunc
	done   chan struct{} // closed when the last write has finished
}

func newDiskWriteLease() *diskWriteLease {
	u := &diskWriteLease{done: make(chan struct{})}
	u.ctx, u.cancel = context.WithCancel(context.Background())
	return u
}

// runDisk runs the disk tier, which calls found for each chunk that it loads.
func (s *storage) runDisk(found func(store.MetadataRecord, int), log *zap.Logger) {
	defer close(s.diskLease.done)
	if err := s.tiers.Disk.Run(s.diskLease.ctx, found); err != nil {
		log.Warn("cannot release the lock of the cache directory", zap.Error(err))
	}
}

// isScanning reports whether the disk may have objects that a lookup does not find yet.
func (s *storage) isScanning() bool { return s.tiers.Disk != nil && !s.tiers.Disk.IsScanned() }

// yield releases most of the RAM tier, and stops the disk tier after flushing its queue.
func (s *storage) yield() {
	s.budget.Yield()
	if s.tiers.Disk != nil {
		s.diskLease.cancel()
		<-s.diskLease.done
	}
}

// maintain does the periodic work. It removes expired table entries, resizes the RAM tier to fit beside the Go heap,
// unloads the metadata of idle objects and retries postponed disk writes.
func (s *storage) maintain(now time.Time) {
	s.table.removeExpired(now)
	s.budget.Balance()
	if s.tiers.Disk != nil {
		s.unloadIdle(now)
		s.tiers.Disk.FlushBacklog()
	}
}

// close releases the RAM tier.
func (s *storage) close() {
	s.table.each(func(o *object) bool { o.ReleaseRAM(); return true })
	s.tiers.RAM.Close()
}

// findOrLoad looks up an object in the table. If necessary, it loads its stub from disk, or waits for the goroutine
// that does so.
func (s *storage) findOrLoad(id string, req http.Header) (o *object, uncacheableUntil time.Time) {
	o, uncacheableUntil = s.table.find(id, req)
	needsLoad := func() bool { return o == nil || o.mayBeLoading.Load() }
	for tries, retry := maxLookups, s.tiers.Disk != nil; needsLoad() && retry && tries > 0; tries-- {
		retry = s.loadStubs(id) // it may be unloaded again before the lookup
		if o != nil {
			o.mayBeLoading.Store(false)
		}
		o, uncacheableUntil = s.table.find(id, req) // another goroutine may have just loaded it
	}
	return o, uncacheableUntil
}
