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
	table      *table
	tiers      store.Tiers
	diskUse    *diskUse
	budget     *store.MemoryBudget
	lulled     int         // shards of the table that lull has looked at; tidy's
	older      atomic.Bool // an older version has left something on the disk
	background *background
	source     source
}

var _ store.Backend = (*storage)(nil)

// Forget implements store.Home.
func (s *storage) Forget(is store.ObjectInfo) { s.table.remove(is.(*object)) }

// Release implements store.Home.
func (s *storage) Release(is store.ObjectInfo, lull func() bool) bool {
	return s.table.release(is.(*object), lull)
}

// Spawn implements store.Home.
func (s *storage) Spawn(work func(context.Context)) bool {
	return s.background.spawn(func() { work(s.background.ctx) })
}

// A source brings parts of objects that are known.
type source interface {
	// readPart has read take some of an object's bytes. The context that it is given ends when the source is silent.
	readPart(ctx context.Context, m *meta, s rules.ByteRange, read func(context.Context, io.Reader) error) error
}

// A diskUse is for how long the disk tier may be written to.
type diskUse struct {
	ctx  context.Context // ends with Run, or before by Yield
	end  context.CancelFunc
	over chan struct{} // closed when nothing is written any more
}

func newDiskUse() *diskUse {
	u := &diskUse{over: make(chan struct{})}
	u.ctx, u.end = context.WithCancel(context.Background())
	return u
}

// runDisk has the disk tier do its work, and tell found of each chunk that it has.
func (s *storage) runDisk(found func(store.Record, int), log *zap.Logger) {
	defer close(s.diskUse.over)
	if err := s.tiers.Disk.Run(s.diskUse.ctx, found); err != nil {
		log.Warn("disk tier ended", zap.Error(err))
	}
}

// yield gives up the disk tier, once all is written that waits for it, and most of the RAM.
func (s *storage) yield() {
	s.budget.Yield()
	if s.tiers.Disk != nil {
		s.diskUse.end()
		<-s.diskUse.over
	}
}

// tidy forgets what is over, and has the tiers do what can wait.
func (s *storage) tidy(now time.Time) {
	s.table.tidy(now)
	s.budget.Balance()
	if s.tiers.Disk != nil {
		s.lull(now)
		s.tiers.Disk.FlushBacklog()
	}
}

// close frees the RAM.
func (s *storage) close() {
	s.table.each(func(o *object) bool { o.ReleaseRAM(); return true })
	s.tiers.RAM.Close()
}

// lookUp is find of the table, and of what is to be roused for it.
func (s *storage) lookUp(id string, req http.Header) (o *object, unshared time.Time) {
	o, unshared = s.table.find(id, req)
	for tries, again := looks, s.tiers.Disk != nil; o == nil && again && tries > 0; tries-- {
		again = s.rouse(id)                 // it may be lulled before it is found
		o, unshared = s.table.find(id, req) // also if somebody else has just roused it
	}
	return o, unshared
}
