package cache

import (
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/cache/rules"
	"weir/cache/store"
)

// A storage has the objects: the table that finds them, and the tiers with their bytes. What is missing of
// an object that is there it gets from its source. It knows neither viewers nor what is fresh.
type storage struct {
	table        *objectTable
	tiers        store.Tiers
	diskLifetime *diskLifetime
	budget       *store.MemoryBudget
	unloadCursor int         // shards of the table that lull has looked at; tidy's
	hasLegacy    atomic.Bool // an older version has left something on the disk
	background   *taskGroup
	source       rangeFetcher
}

var _ store.Backend = (*storage)(nil)

// Forget implements store.Home.
func (s *storage) Forget(info store.ObjectInfo) { s.table.remove(info.(*object)) }

// Release implements store.Home.
func (s *storage) Release(info store.ObjectInfo, unload func() bool) bool {
	return s.table.unload(info.(*object), unload)
}

// Spawn implements store.Home.
func (s *storage) Spawn(work func(context.Context)) bool {
	return s.background.spawn(func() { work(s.background.ctx) })
}

// A source brings parts of objects that are known.
type rangeFetcher interface {
	// readPart has read take some of an object's bytes. The context that it is given ends when the source is silent.
	readRange(ctx context.Context, m *meta, s rules.ByteRange, read func(context.Context, io.Reader) error) error
}

// A diskUse is for how long the disk tier may be written to.
type diskLifetime struct {
	ctx    context.Context // ends with Run, or before by Yield
	cancel context.CancelFunc
	done   chan struct{} // closed when nothing is written any more
}

func newDiskLifetime() *diskLifetime {
	u := &diskLifetime{done: make(chan struct{})}
	u.ctx, u.cancel = context.WithCancel(context.Background())
	return u
}

// runDisk has the disk tier do its work, and tell found of each chunk that it has.
func (s *storage) runDisk(found func(store.Record, int), log *zap.Logger) {
	defer close(s.diskLifetime.done)
	if err := s.tiers.Disk.Run(s.diskLifetime.ctx, found); err != nil {
		log.Warn("disk tier ended", zap.Error(err))
	}
}

// yield gives up the disk tier, once all is written that waits for it, and most of the RAM.
func (s *storage) yield() {
	s.budget.Yield()
	if s.tiers.Disk != nil {
		s.diskLifetime.cancel()
		<-s.diskLifetime.done
	}
}

// tidy forgets what is over, and has the tiers do what can wait.
func (s *storage) maintain(now time.Time) {
	s.table.removeExpired(now)
	s.budget.Balance()
	if s.tiers.Disk != nil {
		s.unloadIdle(now)
		s.tiers.Disk.FlushBacklog()
	}
}

// close frees the RAM.
func (s *storage) close() {
	s.table.each(func(o *object) bool { o.ReleaseRAM(); return true })
	s.tiers.RAM.Close()
}

// lookUp is find of the table, and of what is to be roused for it.
func (s *storage) findOrLoad(id string, req http.Header) (o *object, uncacheableUntil time.Time) {
	o, uncacheableUntil = s.table.find(id, req)
	for tries, newRequest := maxLookups, s.tiers.Disk != nil; o == nil && newRequest && tries > 0; tries-- {
		newRequest = s.loadStubs(id)                // it may be lulled before it is found
		o, uncacheableUntil = s.table.find(id, req) // also if somebody else has just roused it
	}
	return o, uncacheableUntil
}
