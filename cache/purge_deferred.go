package cache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/purge"
	"weir/cache/store"
	"weir/proxy"
	"weir/proxy/durable"
)

// A deferredPurgeList holds the purges that still apply to unloaded objects, whose stubs have no path or tags. Each
// object is checked against them when it is loaded, so a purge takes effect immediately. A background sweep checks
// all stubs and then empties the list. It is saved in a file, so that a restart does not bring purged objects back.
//
// Above maxPurges entries, prefixes are merged into wider ones, and finally tags into a purge of everything.
type deferredPurgeList struct {
	c     *Cache
	file  string
	added chan struct{} // signals the sweeper; capacity 1

	rules atomic.Pointer[[]purgeRule] // compiled from log; copy-on-write

	saving     chan struct{} // holds a token while the file is written; only other saves wait for it
	isDetached atomic.Bool   // the file has not been read yet, and must not be replaced

	mu             sync.Mutex
	log            purge.Log
	sweepScheduled bool // a call of wakeLater is pending
}

// loadDeferredPurges reads the deferred purges from file, which need not exist. The list is usable even if there is an
// error.
func loadDeferredPurges(c *Cache, file string) (*deferredPurgeList, error) {
	r := &deferredPurgeList{
		c: c, file: file, added: make(chan struct{}, 1), saving: make(chan struct{}, 1),
		log: purge.Log{Most: maxPurges},
	}
	r.rules.Store(&[]purgeRule{})
	return r, r.load()
}

// load adds the purges of the file.
func (r *deferredPurgeList) load() error {
	var purges []purge.Order
	err := store.Load(r.file, &purges)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range slices.Backward(r.log.Purges) { // a purge replaces those before it, so the newest come last
		purges = append(purges, n.Order)
	}
	r.log.Purges = nil
	for _, p := range purges {
		r.log.Add(p, p.At)
	}
	r.rebuildRules()
	r.wake()
	return nil
}

// adoptFile merges the purges so far with the file of a directory that has just become available.
func (r *deferredPurgeList) adoptFile() {
	err := r.load()
	r.isDetached.Store(false)
	if err := errors.Join(err, r.save()); err != nil {
		r.c.store.tiers.Disk.ReportError(fmt.Errorf("merge pending purges: %w", err))
	}
}

// softSweepDelay is how long after a soft purge the background sweep of unloaded objects starts. There is no hurry,
// because an object is also checked when it is loaded, and a live stream may cause a soft purge every few minutes.
const softSweepDelay = time.Hour

// add adds a purge to the list of those that still apply to objects on disk, and returns once the list is saved to its
// file.
func (r *deferredPurgeList) add(p purge.Order) error {
	r.record(p)
	if !p.Soft {
		defer r.wake()
	}
	return r.save()
}

// record adds p to the in-memory list of purges that apply to objects on disk. It does not save the list.
func (r *deferredPurgeList) record(p purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Add(p, p.At)
	r.rebuildRules()
	if p.Soft && !r.sweepScheduled {
		r.sweepScheduled = true
		time.AfterFunc(softSweepDelay, r.wakeLater)
	}
}

// rebuildRules compiles each purge in r.log into a purgeRule, against which objects are matched. mu must be held.
func (r *deferredPurgeList) rebuildRules() {
	list := make([]purgeRule, 0, len(r.log.Purges))
	for _, n := range r.log.Purges {
		list = append(list, purgeRule{n.At, n.Soft, r.c.purgeMatcher(n.Order)})
	}
	r.rules.Store(&list)
}

// wake asks the background goroutine to apply the listed purges to all objects that are only on disk.
func (r *deferredPurgeList) wake() { proxy.Notify(r.added) }

// wakeLater starts the background sweep of objects on disk that was postponed after a soft purge (see softSweepDelay).
func (r *deferredPurgeList) wakeLater() {
	r.mu.Lock()
	r.sweepScheduled = false
	r.mu.Unlock()
	r.wake()
}

// save writes the current deferred purges to the file, or removes the file if there are none. Concurrent calls run one
// at a time, and each reads the deferred purges only then, so the newest state is written last.
func (r *deferredPurgeList) save() error {
	if r.isDetached.Load() {
		return errors.New("the cache directory is not available")
	}
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	if orders := r.orders(); len(orders) > 0 {
		return store.Save(r.file, orders)
	}
	return durable.Remove(r.file)
}

// orders returns the deferred purges, oldest first.
func (r *deferredPurgeList) orders() (orders []purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range slices.Backward(r.log.Purges) {
		orders = append(orders, n.Order)
	}
	return orders
}

// matching returns the deferred purges that apply to an object.
func (r *deferredPurgeList) matching(m *objectMetadata) (all []purgeRule) {
	for _, p := range *r.rules.Load() {
		if m.Asked.Before(p.at) && p.matches(m) {
			all = append(all, p)
		}
	}
	return all
}

// run waits for the startup disk scan to end. Then, whenever purges are added to the list, it applies them to the
// objects that are only on disk.
func (r *deferredPurgeList) run(ctx context.Context) {
	if !proxy.Wait(ctx, r.c.store.tiers.Disk.Scanned()) {
		return
	}
	for proxy.Wait(ctx, r.added) {
		for !r.sweep(ctx) && ctx.Err() == nil {
			proxy.Sleep(ctx, time.Minute) // retry after a read error
		}
	}
}

// sweepBatch is the most objects per second that are loaded from disk to apply deferred purges. The rate is limited
// because soft-purged objects stay in memory for a while.
const sweepBatch = 2048

// sweep applies the deferred purges to all unloaded objects, and then removes them. It returns false if it could not
// check every object.
func (r *deferredPurgeList) sweep(ctx context.Context) bool {
	defer proxy.Recover(r.c.log, proxy.ScopeFill, nil)
	r.mu.Lock()
	last, none := r.log.Last, len(r.log.Purges) == 0
	r.mu.Unlock()
	if none {
		return true
	}
	loaded := 0
	if !r.c.store.tiers.Disk.EachStub(ctx, true, func(m store.MetadataRecord, _ []int) bool {
		if len(r.matching(m.(*objectMetadata))) == 0 {
			return true
		}
		r.c.store.tiers.Disk.LoadStubs(m.Stored().Key) // loading applies the deferred purges
		loaded++
		if loaded%sweepBatch == 0 {
			proxy.Sleep(ctx, time.Second)
		}
		return true
	}) {
		return false
	}
	r.c.store.tiers.Disk.SyncRemovals(ctx)
	r.drop(last)
	if err := r.save(); err != nil {
		r.c.store.tiers.Disk.ReportError(err)
	}
	return true
}

// drop removes from the list the purges whose sequence numbers are at most last.
func (r *deferredPurgeList) drop(last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Purges = slices.DeleteFunc(r.log.Purges, func(n purge.LogEntry) bool { return n.Number <= last })
	r.rebuildRules()
}

// deferPurge saves p in the deferredPurgeList, so that it also applies to objects that are only on disk. A purge by URL
// is not saved if all its objects can be looked up directly by key.
func (c *Cache) deferPurge(p purge.Order) {
	if c.store.tiers.Disk == nil || c.store.tiers.Disk.IsClosed() ||
		p.URL != "" && !c.keys.Host && c.store.tiers.Disk.IsScanned() {
		return
	}
	if err := c.purges.deferred.add(p); err != nil {
		c.store.tiers.Disk.ReportError(fmt.Errorf("save pending purges: %w", err))
	}
}

// applyDeferredPurges purges an object that was just loaded from disk if it matches a purge in the deferredPurgeList.
func (c *Cache) applyDeferredPurges(o *object, m *objectMetadata) {
	for _, p := range c.purges.deferred.matching(m) {
		c.metrics.purged.inc()
		o.purge(p.soft)
	}
}

// mustLoad reports whether an object that the startup disk scan found matches a deferred purge. The scan must then load
// the object, so that it gets purged.
func (c *Cache) mustLoad(r store.MetadataRecord) bool {
	m := r.(*objectMetadata)
	c.detectLegacy(m)
	return len(c.purges.deferred.matching(m)) > 0
}
