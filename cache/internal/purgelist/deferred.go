package purgelist

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy"
	"weir/proxy/sys/osfile"
)

// Config configures a Deferred list.
type Config struct {
	File     string
	Save     func(file string, v any) error // such as Disk.Save
	Disk     *store.Disk                    // must apply the matching purges to each object that it loads
	Describe func(store.MetadataRecord) Object
	Keys     *keys.Config
	Log      *zap.Logger
}

// A Deferred list holds the purges that still apply to unloaded objects, whose stubs have no path or tags. Each
// object is checked against them when it is loaded, so a purge takes effect immediately. A background sweep checks
// all stubs and then empties the list. It is saved in a file, so that a restart does not bring purged objects back.
//
// Above maxPurges entries, prefixes are merged into wider ones, and finally tags into a purge of everything.
type Deferred struct {
	Config
	added chan struct{} // signals the sweeper; capacity 1

	saving     chan struct{} // holds a token while the file is written; only other saves wait for it
	isDetached atomic.Bool   // the file has not been read yet, and must not be replaced
	isUnsaved  atomic.Bool   // the last save has failed

	list           // compiled from log; its lock guards the fields below
	log            purge.Log
	sweepScheduled bool // a call of wakeLater is pending
}

// Load reads the deferred purges from their file, which need not exist. The list is usable even after an error.
func Load(cfg Config) (*Deferred, error) {
	r := &Deferred{
		Config: cfg, added: make(chan struct{}, 1), saving: make(chan struct{}, 1), log: purge.Log{Most: maxPurges},
	}
	return r, r.load()
}

// Detach keeps the file from being replaced until AdoptFile, because its directory is not available yet.
func (r *Deferred) Detach() { r.isDetached.Store(true) }

// load adds the purges of the file.
func (r *Deferred) load() error {
	var purges []purge.Order
	err := store.Load(r.File, &purges)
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

// AdoptFile merges the purges so far with the file of a directory that has just become available.
func (r *Deferred) AdoptFile() {
	err := r.load()
	r.isDetached.Store(false)
	if err := errors.Join(err, r.save()); err != nil {
		r.Disk.ReportError(fmt.Errorf("merge pending purges: %w", err))
	}
}

// softSweepDelay is how long after a soft purge the background sweep of unloaded objects starts. There is no hurry,
// because an object is also checked when it is loaded, and a live stream may cause a soft purge every few minutes.
const softSweepDelay = time.Hour

// Add adds purges to the list of those that still apply to objects on disk, and returns once the list is saved to its
// file.
func (r *Deferred) Add(purges ...purge.Order) error {
	for _, p := range purges {
		r.record(p)
	}
	if slices.ContainsFunc(purges, func(p purge.Order) bool { return !p.Soft }) {
		defer r.wake()
	}
	return r.save()
}

// Flush saves the list if the last attempt has failed.
func (r *Deferred) Flush() error {
	if !r.isUnsaved.Load() {
		return nil
	}
	return r.save()
}

// record adds p to the in-memory list of purges that apply to objects on disk. It does not save the list.
func (r *Deferred) record(p purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Add(p, p.At)
	r.rebuildRules()
	if p.Soft && !r.sweepScheduled {
		r.sweepScheduled = true
		time.AfterFunc(softSweepDelay, r.wakeLater)
	}
}

// rebuildRules compiles each purge in r.log into a Rule, against which objects are matched. mu must be held.
func (r *Deferred) rebuildRules() {
	rules := make([]Rule, 0, len(r.log.Purges))
	for _, n := range r.log.Purges {
		rules = append(rules, Compile(n.Order, r.Keys))
	}
	r.rules.Store(&rules)
}

// wake asks the background goroutine to apply the listed purges to all objects that are only on disk.
func (r *Deferred) wake() { proxy.Notify(r.added) }

// wakeLater starts the background sweep of objects on disk that was postponed after a soft purge (see softSweepDelay).
func (r *Deferred) wakeLater() {
	r.mu.Lock()
	r.sweepScheduled = false
	r.mu.Unlock()
	r.wake()
}

// save writes the current deferred purges to the file, or removes the file if there are none. Concurrent calls run one
// at a time, and each reads the deferred purges only then, so the newest state is written last.
func (r *Deferred) save() (err error) {
	r.saving <- struct{}{}
	defer func() {
		r.isUnsaved.Store(err != nil)
		<-r.saving
	}()
	if r.isDetached.Load() {
		return errors.New("the cache directory is not available")
	}
	if orders := r.orders(); len(orders) > 0 {
		return r.Save(r.File, orders)
	}
	return osfile.Remove(r.File)
}

// orders returns the deferred purges, oldest first.
func (r *Deferred) orders() (orders []purge.Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range slices.Backward(r.log.Purges) {
		orders = append(orders, n.Order)
	}
	return orders
}

// Run waits for the startup disk scan to end. Then, whenever purges are added to the list, it applies them to the
// objects that are only on disk.
func (r *Deferred) Run(ctx context.Context) {
	if !proxy.Wait(ctx, r.Disk.Scanned()) {
		return
	}
	for proxy.Wait(ctx, r.added) {
		for !r.sweep(ctx) && ctx.Err() == nil {
			proxy.Sleep(ctx, time.Minute) // retry after a disk error
		}
	}
}

// sweepBatch is the most objects per second that are loaded from disk to apply deferred purges. The rate is limited
// because soft-purged objects stay in memory for a while.
const sweepBatch = 2048

// sweep applies the deferred purges to all unloaded objects, and then removes them. It returns false if it could not
// check every object, or delete every file.
func (r *Deferred) sweep(ctx context.Context) bool {
	defer proxy.Recover(r.Log, proxy.ScopeFill, nil)
	r.mu.Lock()
	last, none := r.log.Last, len(r.log.Purges) == 0
	r.mu.Unlock()
	if none {
		return true
	}
	loaded := 0
	if !r.Disk.EachStub(ctx, true, func(m store.MetadataRecord, _ []int) bool {
		if len(r.Matching(r.Describe(m))) == 0 {
			return true
		}
		r.Disk.LoadStubs(m.Stored().Key) // loading applies the deferred purges
		loaded++
		if loaded%sweepBatch == 0 {
			proxy.Sleep(ctx, time.Second)
		}
		return true
	}) {
		return false
	}
	if !r.Disk.SyncRemovals(ctx) {
		return false
	}
	r.drop(last)
	if err := r.save(); err != nil {
		r.Disk.ReportError(err)
	}
	return true
}

// drop removes from the list the purges whose sequence numbers are at most last.
func (r *Deferred) drop(last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log.Purges = slices.DeleteFunc(r.log.Purges, func(n purge.LogEntry) bool { return n.Number <= last })
	r.rebuildRules()
}
