package cache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/purge"
	"weir/cache/store"
	"weir/proxy"
)

// Bans are purges that hold for what is on the disk and of which only a note is known. Each object is held
// against them when it is roused, so that a purge takes effect at once. In the background all notes are gone
// through, and then the bans are over. They stand in a file, or a restart would bring back what was purged.
//
// There are 4096 at most (purgesKept): of more, those of paths become wider ones, and those of tags at last one of
// everything.
type banList struct {
	c     *Cache
	file  string
	added chan struct{} // there are new ones; holds one

	rules atomic.Pointer[[]purgeRule] // what log has; never changed

	saving chan struct{} // holds a token while the file is written; only other saves wait for it

	mu             sync.Mutex
	log            purge.Log
	sweepScheduled bool // wakeLater is to be called
}

// newBans returns the bans that stand in a file.
func loadBanList(c *Cache, file string) (*banList, error) {
	r := &banList{c: c, file: file, added: make(chan struct{}, 1), saving: make(chan struct{}, 1), log: purge.Log{Most: maxPurges}}
	r.rules.Store(&[]purgeRule{})
	var purges []purge.Order
	err := store.Load(file, &purges)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	for _, p := range purges {
		r.log.Add(p, p.At)
	}
	r.rebuildRules()
	r.wake()
	return r, nil
}

// softWait is how long nobody goes through the notes for a ban that only has things validated. It holds all the same, and a live
// stream may bring one every few minutes.
const softSweepDelay = time.Hour

// add makes a purge a ban.
func (r *banList) add(p purge.Order) error {
	r.record(p)
	if !p.Soft {
		defer r.wake()
	}
	return r.save()
}

// record puts a ban into effect in memory.
func (r *banList) record(p purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Add(p, p.At)
	r.rebuildRules()
	if p.Soft && !r.sweepScheduled {
		r.sweepScheduled = true
		time.AfterFunc(softSweepDelay, r.wakeLater)
	}
}

// changed has what log says applied. mu is held.
func (r *banList) rebuildRules() {
	list := make([]purgeRule, 0, len(r.log.Purges))
	for _, n := range r.log.Purges {
		list = append(list, purgeRule{n.At, n.Soft, r.c.purgeMatcher(n.Order)})
	}
	r.rules.Store(&list)
}

// wake has run look at new bans.
func (r *banList) wake() {
	select {
	case r.added <- struct{}{}:
	default:
	}
}

// wakeLater is wake for all bans that can wait.
func (r *banList) wakeLater() {
	r.mu.Lock()
	r.sweepScheduled = false
	r.mu.Unlock()
	r.wake()
}

// save writes the current bans to the file, or removes the file if there are none. It reads them after taking its
// turn, so the newest state is written last.
func (r *banList) save() error {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	if orders := r.orders(); len(orders) > 0 {
		return store.Save(r.file, orders)
	}
	if err := os.Remove(r.file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// orders returns the bans, oldest first.
func (r *banList) orders() (orders []purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range slices.Backward(r.log.Purges) {
		orders = append(orders, n.Order)
	}
	return orders
}

// about are the bans that an object falls under.
func (r *banList) matching(m *meta) (all []purgeRule) {
	for _, p := range *r.rules.Load() {
		if m.Asked.Before(p.at) && p.matches(m) {
			all = append(all, p)
		}
	}
	return all
}

// run goes through all notes whenever there are new bans.
func (r *banList) run(ctx context.Context) {
	select {
	case <-r.c.store.tiers.Disk.Scanned():
	case <-ctx.Done():
		return
	}
	for {
		select {
		case <-r.added:
		case <-ctx.Done():
			return
		}
		for !r.sweep(ctx) && ctx.Err() == nil {
			proxy.Sleep(ctx, time.Minute) // something could not be read
		}
	}
}

// sweepBatch is how many objects are roused in a second at most: those that are only to be validated stay known for a
// while.
const sweepBatch = 2048

// sweep applies the bans to all objects of which there are notes, and drops them then. It is false if it could not.
func (r *banList) sweep(ctx context.Context) bool {
	defer proxy.Recover(r.c.log, proxy.ScopeFill, nil)
	r.mu.Lock()
	last, none := r.log.Last, len(r.log.Purges) == 0
	r.mu.Unlock()
	if none {
		return true
	}
	loaded := 0
	if !r.c.store.tiers.Disk.EachStub(ctx, true, func(m store.Record, _ []int) bool {
		if len(r.matching(m.(*meta))) == 0 {
			return true
		}
		r.c.store.tiers.Disk.LoadStubs(m.Stored().Key) // restored purges it
		if loaded++; loaded%sweepBatch == 0 {
			proxy.Sleep(ctx, time.Second)
		}
		return true
	}) {
		return false
	}
	r.drop(last)
	if err := r.save(); err != nil {
		r.c.store.tiers.Disk.ReportError(err)
	}
	return true
}

// drop removes the bans numbered up to last.
func (r *banList) drop(last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Purges = slices.DeleteFunc(r.log.Purges, func(n purge.LogEntry) bool { return n.Number <= last })
	r.rebuildRules()
}

// ban makes a purge hold for objects of which there is only a note, as far as they cannot be found by it.
func (c *Cache) ban(p purge.Order) {
	if c.store.tiers.Disk == nil || c.store.tiers.Disk.IsClosed() || p.URL != "" && !c.keys.Host && c.store.tiers.Disk.IsScanned() {
		return
	}
	if err := c.purges.bans.add(p); err != nil {
		c.store.tiers.Disk.ReportError(fmt.Errorf("write what was purged: %w", err))
	}
}

// purgedByBan purges what has come from the disk and falls under a ban.
func (c *Cache) applyBans(o *object, m *meta) {
	for _, p := range c.purges.bans.matching(m) {
		c.metrics.purged.inc()
		o.purge(p.soft)
	}
}

// isWanted reports whether an object that the start finds must be known whole: it has been purged.
func (c *Cache) mustLoad(r store.Record) bool {
	m := r.(*meta)
	c.detectLegacy(m)
	return len(c.purges.bans.matching(m)) > 0
}
