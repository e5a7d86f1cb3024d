// Package cache is the rung that stores what viewers ask for over HTTP, and
// answers the next one from what it has.
//
//	viewer ──► request ──► object ◄── fill ◄── origin
//	                         │
//	                      chunks: RAM, disk
//
// What becomes of a request, with the file of each step:
//
//  1. hit.go answers what is ready, without net/http. All else is a viewerRequest
//     (request.go), and look there is the decision table. Both ask decide.go whether the answer may be
//     what is stored.
//  2. Package keys says what is the same thing, and table.go finds it. older_versions.go finds what older
//     versions have left on the disk.
//  3. Package rules says whether it may be used, by RFC 9111 and its kin. Package media has the
//     rules for HLS and DASH.
//  4. answer.go answers from an object, and cache_status.go says so in Cache-Status.
//  5. What is not stored a fill brings (fill.go), for everybody who wants it: one for each key.
//     fill_request.go says what the origin is asked. Where it refuses it is told more of the
//     viewer (fill_request_more.go, fill_refused.go).
//  6. fill_response.go decides what is done with the answer: it becomes an object, or makes one
//     fresh, or each viewer's request is forwarded by itself (forward.go, as unsafe methods are).
//     joined_body.go puts parts together, broadcast.go tells broadcasts from files.
//  7. An object is what is known of it (meta.go), and bytes: package store takes them in, keeps them in chunks in
//     RAM or on disk, hands them to readers, and says what goes. storage.go is what it needs of this package.
//     fill_slice.go gets what is missing of an object, and unstored.go what there is no room for.
//  8. Of most objects that are on disk only there is but a note (object_sleep.go), and purge_bans.go has purges hold
//     for them. options_fit.go cuts the RAM to what the machine has.
//  9. A playlist that has come is made use of in live.go. media.Streams remembers how
//     far each has come, what belongs to it, and when its names are used again. object_gzip.go compresses it.
//  10. Operators look into the cache and purge through package purge, which tells other edges. purge.go does
//     so here.
//
// It takes every HTTP request but upgrades: what is not to be stored it forwards
// by itself, since answers to unsafe methods invalidate what is stored. It is no
// store of record: what it holds it may lose, and what fails while it stores
// costs hits, not answers: where viewers hold all RAM, what comes is passed on, and an
// answer that has begun goes on from the origin.
//
// Limits: RAM -cache.memory (all chunks, whoever holds them, and what objects
// cost besides), on the Go heap a sixteenth of that for what is known of playlists
// (4 MiB at least), 32 variants a key, playlists of 4 MiB, 16 ranges a request; what
// is larger than an eighth of the RAM and cannot be fetched in slices is passed
// on, not stored.
//
// Locks, the outermost first: that of an object; then that of purges, of bans, of what runs in the background, or of a
// table's shard; then the others of package store. Of a kind, objects' included, one is held at a time; those of package
// media and of package purge are held alone. None is held over I/O.
package cache

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/cache/keys"
	"weir/cache/purge"
	"weir/cache/rules"
	"weir/cache/store"
	"weir/proxy"
	"weir/proxy/forward"
)

// A Cache is a proxy.Mode.
type Cache struct {
	opt      Options
	reloaded atomic.Pointer[Options] // see rules
	env      proxy.Env
	log      *zap.Logger
	metrics  *metrics
	id       string // in Via and Cache-Status
	keys     keys.Rules

	store      *storage
	live       liveStreams
	hints      *originHints
	purges     purgeState
	fastPath   fastHitPool
	buffering  atomic.Int64 // see readAll
	forward    *forward.Handler
	background *taskGroup
}

var (
	_ proxy.Mode            = (*Cache)(nil)
	_ proxy.UpgradeReleaser = (*Cache)(nil)
	_ proxy.Pinger          = (*Cache)(nil)
)

// New returns a cache that nobody runs yet. It locks the disk tier's folder.
func New(o Options, env proxy.Env) (*Cache, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	machine := store.MachineMemory()
	o.capMemory(machine, env.Log.Named("cache"))
	c := &Cache{opt: o, env: env, log: env.Log.Named("cache"), id: "weir-" + strings.ToLower(rand.Text()[:10])}
	c.background = newTaskGroup(c.log)
	c.keys = keys.Rules{Host: proxy.OriginsOf(env.Upstream).KeepsHost(), Ignore: o.ignored()}
	c.live, c.hints, c.fastPath = newLiveStreams(&o), newOriginHints(), newFastHitPool(c)
	ram, err := store.NewRAM(int64(o.Memory), max(o.slice(), store.MinChunk), o.Policy)
	if err != nil {
		return nil, fmt.Errorf("-cache.memory %v: %w", o.Memory, err)
	}
	c.metrics = &metrics{}
	c.store = &storage{table: newObjectTable(), budget: store.NewMemoryBudget(machine, ram), diskLifetime: newDiskLifetime(), background: c.background, source: c}
	c.store.tiers = store.Tiers{RAM: ram, Slice: o.slice(), Home: c.store, Filled: &c.metrics.filled.Uint64}
	if o.Dir != "" {
		if err := c.openDisk(); err != nil {
			return nil, err
		}
	}
	c.forward = forward.New(forward.Options{Upstream: forwardTransport{c}, ID: c.id, Lag: o.Lag, Timeout: o.Timeout, Log: c.log})
	c.purges.broadcaster = purge.NewBroadcaster(env.Peers, func(p purge.Order) { c.purge(p) })
	c.purges.handler = purge.NewHandler(adminStore{c}, c.purges.broadcaster.Send)
	c.metrics.registerWith(env.Metrics, c)
	return c, nil
}

func (c *Cache) openDisk() (err error) {
	if c.store.tiers.Disk, err = store.OpenDisk(c.diskOptions()); err != nil {
		return fmt.Errorf("-cache.dir: %w", err)
	}
	if c.purges.bans, err = loadBanList(c, filepath.Join(c.store.tiers.Disk.Dir(), "purges")); err != nil {
		c.store.tiers.Disk.ReportError(fmt.Errorf("read what was purged: %w", err))
	}
	return nil
}

func (c *Cache) diskOptions() store.DiskOptions {
	o := &c.opt
	return store.DiskOptions{
		Dir: o.Dir, Limit: int64(o.Disk), Largest: max(o.slice(), store.MinChunk), Policy: o.Policy, Queue: max(int64(o.Memory)/8, 1), Log: c.log, Estate: c.env.Estate,
		New: func() store.Record { return new(meta) }, Hash: keys.Hash, Known: o.loadedLimit(), Wanted: c.mustLoad, Gone: c.onDiskEvict,
	}
}

// Run implements proxy.Part.
func (c *Cache) Run(ctx context.Context) error {
	defer c.store.budget.SetGCLimit()()
	defer context.AfterFunc(ctx, c.store.diskLifetime.cancel)()
	var wg sync.WaitGroup
	if c.store.tiers.Disk != nil {
		wg.Go(func() { c.store.runDisk(c.onDiskChunk, c.log) })
		wg.Go(func() { c.purges.bans.run(c.store.diskLifetime.ctx) })
	}
	c.maintain(ctx)
	c.background.stop()
	c.store.close()
	wg.Wait()
	return nil
}

// Yield implements proxy.Yielder: what waits for the disk is written, and then the folder is only read. Most of the
// RAM is given up as well. It may be called while Run does its work.
func (c *Cache) Yield() { c.store.yield() }

// tidyEvery is how often purges of other edges are looked for, and what is over
// is forgotten.
const maintenanceInterval = time.Second

func (c *Cache) maintain(ctx context.Context) {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			c.background.protect(func() { c.purges.broadcaster.Tick(now) })
			c.background.protect(func() { c.store.maintain(now) })
		case <-ctx.Done():
			c.background.protect(func() { c.purges.broadcaster.Tick(time.Now()) }) // what was purged in the last second is told, too
			return
		}
	}
}

// Ready implements proxy.Part: without an origin there is still what is stored.
func (c *Cache) Ready() error {
	if c.store.tiers.Disk != nil {
		if c.store.tiers.Disk.Paused() {
			return proxy.Degraded("nothing can be written to " + c.opt.Dir)
		}
	}
	if err := proxy.OriginsOf(c.env.Upstream).Usable(); err != nil {
		return proxy.Degraded(err.Error())
	}
	if names := c.live.frozenPlaylists(time.Now()); len(names) > 0 {
		return proxy.Degraded(fmt.Sprintf("%d live playlist(s) in use stand still, %s among them", len(names), names[0]))
	}
	return nil
}

// Ping implements proxy.Pinger. None of the locks that it takes is held over I/O, so a slow disk does not delay it.
// It skips the locks of individual objects.
func (c *Cache) Ping() {
	locks := []sync.Locker{&c.background.mu, &c.purges.mu}
	if c.purges.bans != nil {
		locks = append(locks, &c.purges.bans.mu)
	}
	for i := range c.store.table.shards {
		locks = append(locks, &c.store.table.shards[i].mu)
	}
	for _, l := range locks {
		l.Lock()
		l.Unlock() //nolint:staticcheck // acquiring the lock is the check
	}
	c.live.streams.Lookup("") // these lookups take the lock of their table
	c.live.latest.Len()
	c.hints.required.Len()
	c.hints.decodableUntil.Len()
	c.hints.changed.Len()
	c.store.tiers.Ping()
}

// Admin implements proxy.Adminer.
func (c *Cache) Admin() http.Handler { return c.purges.handler }

// found tells of a chunk on the disk.
func (c *Cache) onDiskChunk(r store.Record, n int) {
	m := r.(*meta)
	o := c.restore(m)
	if o == nil {
		c.store.tiers.Disk.Remove(m.ID) // all of it: the other chunks are no better
		return
	}
	o.MarkOnDisk(n)
}

// restored returns the object of a chunk on the disk; nil if there is a better
// one, or it has been purged since.
func (c *Cache) restore(m *meta) *object {
	for _, o := range c.store.table.variants(m.Key) {
		old := o.meta.Load()
		switch {
		case old.ID == m.ID:
			if m.Answered.After(old.Answered) {
				o.meta.CompareAndSwap(old, m)
			}
			return o
		case old.Variant == m.Variant && c.isBetterCopy(old, m):
			return nil
		}
	}
	c.detectLegacy(m)
	o := newObject(c.store, m)
	o.DelayUnload(time.Now())
	for _, old := range c.store.table.insert(o, nil) {
		old.Invalidate()
	}
	c.purges.applyRecent(o, m)
	c.applyBans(o, m)
	if o.IsInvalid() {
		return nil
	}
	return o
}

// outdoes reports whether of two objects on the disk the first is to stay: the newer one. Of the same bytes it is the
// one that has more of them there. Whoever asks while the folder is still being read begins another copy, and the
// process may die before that is whole.
func (c *Cache) isBetterCopy(a, b *meta) bool {
	if v := rules.StrongValidator(a.Header); v != "" && v == rules.StrongValidator(b.Header) && a.Size == b.Size && a.Status == b.Status {
		if has, other := c.store.tiers.Disk.BodyBytes(a.ID), c.store.tiers.Disk.BodyBytes(b.ID); has != other {
			return has > other
		}
	}
	return !a.Answered.Before(b.Answered)
}

// diskGone tells that a chunk is not on the disk any more.
func (c *Cache) onDiskEvict(r store.Record, n int) {
	m := r.Stored()
	for _, o := range c.store.table.variants(m.Key) {
		if o.meta.Load().ID == m.ID {
			o.Lost(n)
		}
	}
}
