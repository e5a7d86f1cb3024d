// Package cache implements the HTTP caching mode: a shared cache (RFC 9111) with request coalescing, range slicing, a
// RAM and a disk tier, and extra rules for HLS and DASH.
//
//	viewer ──► request ──► object ◄── fill ◄── origin
//	                         │
//	                      chunks: RAM, disk
//
// A request passes four phases:
//
//   - Lookup. fastpath.go serves fresh, complete objects from RAM without net/http. Any other request becomes a
//     viewerRequest (request.go), whose serveGet method takes it through the steps. Both use lookup.go. Package keys
//     computes the key, and table.go maps it to objects; legacy.go finds files that earlier releases wrote. Package
//     rules decides whether an object is usable under RFC 9111. Package media adds the rules for HLS and DASH,
//     path_rules.go and credential.go those of -rule, and verdict.go the lifetime of an accepted credential.
//   - Fill. On a miss, one fill per key (fill.go) fetches the object for all waiting viewers. Package sharing decides
//     what it sends and who may have the response, and denial.go takes a denied viewer through that package's steps.
//     join.go spares the usual viewer of another's fill that work, and fill_late.go repeats a lost origin request.
//     Package originbody reads the response, fill_lifetime.go decides how long it is valid, and fill_response.go stores
//     it or refreshes the cached object. fill_playlist.go parses manifests, and fill_slice.go fetches ranges.
//     document.go has the fills of anything but media, and own_range.go the ranges that are not sliced.
//     replicas.go finishes a response whose slice has another version.
//   - Judge. judge.go decides whether the viewer may have the object: by a permission (permission.go), by its own
//     fill (own_fill.go), or by a check at the origin (check.go). Package check keeps the verdicts.
//   - Respond. response.go serves the object, response_gzip.go compresses long playlists, cache_status.go writes
//     Cache-Status, downstream.go the headers for other caches, and package cors allows sites to read it.
//     If the response cannot be shared, each request is proxied separately, as unsafe methods are (forward.go).
//
// The other files maintain the objects:
//
//   - An object is metadata (meta.go) and a body, which package store keeps in chunks. storage.go connects the two
//     packages. disk.go restores objects from disk, and reduces idle ones to stubs.
//   - Package live knows what the fetched manifests say about files. live.go applies that to the objects, as after an
//     encoder's restart, and listed_range.go caches listed byte ranges. prefetch.go fetches ahead.
//   - Package purge validates purges and sends them to other edges. purge.go applies them, and package
//     purgelist keeps them for fills in flight and for stubs.
//
// The cache accepts every HTTP request except upgrades. It proxies uncacheable requests itself, because responses to
// unsafe methods invalidate cached objects. A storage failure costs hits but never fails a response: if viewers pin all
// RAM, responses pass through uncached, and one that has begun continues from the origin.
//
// Limits: -cache.memory bounds all chunks, pinned or not, and the objects' metadata. Playlist tracking takes up to a
// sixteenth of that (at least 4 MiB) on the Go heap. A key has at most 32 variants, a playlist 4 MiB, and a request 16
// ranges. A response larger than an eighth of the RAM tier is not stored unless it can be fetched in slices.
//
// Lock order: an object; then the purge state, the deferred purges, the task group or a table shard; then the other
// locks of package store. At most one lock of each kind is held, objects included. The locks of packages media,
// sharing, check and purge are held alone. No lock is held over I/O.
package cache

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/cache/internal/check"
	"weir/cache/internal/cors"
	"weir/cache/internal/credential"
	"weir/cache/internal/live"
	"weir/cache/internal/offload"
	"weir/cache/internal/originbody"
	"weir/cache/internal/prefetch"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/policy/verdict"
	"weir/proxy/protocol/forward"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/host"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/uplink"
)

// A Cache is the HTTP caching mode. It implements proxy.Mode.
type Cache struct {
	opt      Options
	reloaded atomic.Pointer[Options] // nil until the first reload; see options
	env      builtin.Env
	log      *zap.Logger
	metrics  *metrics
	id       string // this edge's name in Via and Cache-Status
	keys     keys.Config

	namedIgnored proxy.QueryFilter // the parameters that the operator has put into -cache.ignore-query

	store       *storage
	streams     *manifest.Index
	live        *live.Tracker
	latest      *hashlru.Map[string, latestPlaylist] // by key without _HLS_* parameters
	sharing     *sharing.Memory
	judge       *check.Verdicts
	checks      *pendingChecks
	verdicts    *verdict.Table // on credentials in the key, and under the option credential
	checker     *credential.Checker
	hints       *learnedOriginBehavior
	offload     *offload.Monitor
	prefetch    *prefetch.Prefetcher
	uplink      *uplink.Scheduler
	grants      *cors.Grants
	purges      purgeState
	fastPath    fastPathResponsePool
	buffers     originbody.Buffers
	silentUntil atomic.Int64 // in Unix nanoseconds; see silenceTTL
	forward     *forward.Handler
	background  *taskGroup

	hasBlockingReloads atomic.Bool // latest has had a playlist whose key has _HLS_* parameters
}

var (
	_ proxy.Mode            = (*Cache)(nil)
	_ proxy.LivenessChecker = (*Cache)(nil)
)

// New returns a cache and locks its disk directory. Call Run to start it.
func New(o Options, env builtin.Env) (*Cache, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	machine := host.Memory()
	o.capMemory(machine, env.Log.Named("cache"))
	c := &Cache{opt: o, env: env, log: env.Log.Named("cache")}
	c.id = sharing.EdgePrefix + strings.ToLower(rand.Text()[:10])
	c.background = newTaskGroup(c.log)
	c.keys = keys.Config{Host: env.Origins.KeepsHost(), Ignore: o.ignored()}
	c.keys.Unkeyed = func(path string) proxy.QueryFilter { return c.optionsOf(path).unkeyed }
	c.namedIgnored = o.namedIgnored()
	c.judge, c.checks = check.NewVerdicts(), newPendingChecks(c.background.spawn)
	c.uplink = env.Uplink
	c.streams = c.uplink.Streams
	c.live = live.NewTracker(c.streams, max(int64(o.Memory)/16, 4<<20))
	c.latest = hashlru.New[string, latestPlaylist](live.MaxStreams)
	c.hints, c.fastPath = newOriginHints(), newFastHitPool(c)
	c.sharing, c.verdicts, c.offload = sharing.NewMemory(c.streams), verdict.NewTable(), offload.NewMonitor(c.streams)
	c.grants = cors.New(cors.Config{Spawn: c.background.spawn, Send: c.fetchHeader})
	c.prefetch = prefetch.New(c.live, &c.keys)
	ram, err := store.NewRAM(int64(o.Memory), max(o.slice(), store.MinChunk), o.Policy)
	if err != nil {
		return nil, fmt.Errorf("-cache.memory %v: %w", o.Memory, err)
	}
	c.metrics = &metrics{}
	c.store = &storage{
		table: newObjectTable(), budget: store.NewMemoryBudget(machine, ram), diskLease: newDiskWriteLease(),
		background: c.background, source: c,
	}
	c.store.tiers = store.Tiers{RAM: ram, Slice: o.slice(), Home: c.store, Filled: &c.metrics.filled.Uint64}
	c.store.tiers.IsLinkSlow = c.uplink.IsSlow
	c.checker = credential.NewChecker(credential.Config{
		Verdicts: c.verdicts, Renditions: c.judge, Timeout: o.Timeout, Send: c.roundTrip, Spawn: c.store.Spawn,
	})
	if o.Dir != "" {
		if err := c.openDisk(); err != nil {
			return nil, err
		}
	}
	c.forward = forward.New(forward.Options{
		ID: c.id, Lag: o.WriteTimeout, Timeout: o.Timeout, Log: c.log,
		IsDefaultTimeout: o.isDefaultTimeout,
	})
	c.purges.broadcaster = purge.NewBroadcaster(env.Peers, func(p purge.Order) { c.purge(p) })
	c.metrics.registerWith(env.Metrics, c)
	return c, nil
}

// Run implements proxy.Part.
func (c *Cache) Run(ctx context.Context) error {
	defer c.store.budget.SetGCLimit()()
	defer context.AfterFunc(ctx, c.store.diskLease.cancel)()
	var wg sync.WaitGroup
	if c.store.tiers.Disk != nil {
		wg.Go(func() { c.store.runDisk(c.onDiskChunk, c.log) })
		wg.Go(func() { c.purges.deferred.Run(c.store.diskLease.ctx) })
	}
	c.maintain(ctx)
	c.background.stop()
	c.store.close()
	wg.Wait()
	return nil
}

// Yield is called in a binary upgrade. It flushes the disk queue, switches the directory to read-only use and
// releases most of the RAM tier. It may be called while Run is running.
func (c *Cache) Yield() { c.store.yield() }

// maintenanceInterval is how often purges are exchanged with other edges and expired entries are removed.
const maintenanceInterval = time.Second

func (c *Cache) maintain(ctx context.Context) {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for {
		select {
		case now := <-tick.C:
			c.background.protect(func() { c.purges.broadcaster.Tick(now) })
			c.background.protect(func() { c.store.maintain(now) })
			c.judge.Sweep(now)
		case <-ctx.Done():
			c.background.protect(func() { c.purges.broadcaster.Tick(time.Now()) }) // send the purges of the last second
			return
		}
	}
}

// Ready implements proxy.Part. A failed disk or origin only degrades the cache, because stored objects can still be
// served.
func (c *Cache) Ready() error {
	if c.store.tiers.Disk != nil {
		if c.store.tiers.Disk.Paused() {
			return proxy.DegradedError("cannot write to the cache directory " + c.opt.Dir)
		}
	}
	if err := c.env.Origins.Usable(); err != nil {
		return alert.CauseOf(err).Wrap(proxy.DegradedError(err.Error()))
	}
	return nil
}

// Ping implements proxy.LivenessChecker. None of the locks that it takes is held over I/O, so a slow disk does not
// delay it. It skips the locks of individual objects.
func (c *Cache) Ping() {
	locks := []sync.Locker{&c.background.mu, &c.checks.mu, c.purges.recent.Locker()}
	if c.purges.deferred != nil {
		locks = append(locks, c.purges.deferred.Locker())
	}
	for i := range c.store.table.shards {
		locks = append(locks, &c.store.table.shards[i].mu)
	}
	for _, l := range locks {
		l.Lock()
		//lint:ignore SA2001 acquiring the lock is the check
		l.Unlock()
	}
	c.live.Ping()
	c.latest.Len() // these calls take the lock of their table
	c.hints.decodableUntil.Len()
	c.hints.changed.Len()
	c.sharing.Ping()
	c.verdicts.Len()
	c.judge.Len()
	c.store.tiers.Ping()
}

// learnedOriginBehavior holds what earlier responses have shown about the origin, beyond its checks of viewers,
// which package sharing knows.
type learnedOriginBehavior struct {
	decodableUntil *hashlru.Map[string, time.Time] // by key; see decodableOnlyTTL
	changed        *hashlru.Map[string, struct{}]  // keys not fetched since an unsafe request changed them

	findings    *hashlru.Map[string, finding]        // by fillRequest.linkID
	directUntil *hashlru.Map[groupClient, time.Time] // see sendFill
	ownFills    *hashlru.Map[string, time.Time]      // by key; see ownFillInterval

	replicasUntil *hashlru.Map[originFile, time.Time] // see replicasTTL
}

// maxHintKeys is the number of cache keys that learnedOriginBehavior remembers in each of its per-key tables.
const maxHintKeys = 4096

func newOriginHints() *learnedOriginBehavior {
	return &learnedOriginBehavior{
		decodableUntil: hashlru.New[string, time.Time](maxHintKeys),
		changed:        hashlru.New[string, struct{}](maxHintKeys),
		findings:       hashlru.New[string, finding](maxHintKeys),
		directUntil:    hashlru.New[groupClient, time.Time](maxHintKeys),
		ownFills:       hashlru.New[string, time.Time](maxHintKeys),
		replicasUntil:  hashlru.New[originFile, time.Time](maxHintKeys),
	}
}
