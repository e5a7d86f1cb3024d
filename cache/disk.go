package cache

import (
	"fmt"
	"path/filepath"
	"time"

	"weir/cache/internal/purgelist"
	"weir/cache/internal/rules"
	"weir/cache/internal/store"
	"weir/cache/keys"
)

// This file loads objects from the disk tier, and unloads them.

func (c *Cache) openDisk() error {
	disk, err := store.OpenDisk(c.diskOptions())
	if err != nil {
		return fmt.Errorf("-cache.dir: %w", err)
	}
	c.store.tiers.Disk = disk
	c.purges.deferred, err = purgelist.Load(purgelist.Config{
		File: filepath.Join(disk.Dir(), "purges"), Save: disk.Save, Disk: disk, Keys: &c.keys, Log: c.log,
		Describe: func(r store.MetadataRecord) purgelist.Object { return r.(*objectMetadata).forPurge() },
	})
	if disk.Paused() {
		c.purges.deferred.Detach()
	} else if err != nil {
		disk.ReportError(fmt.Errorf("load pending purges: %w", err))
	}
	return nil
}

func (c *Cache) diskOptions() store.DiskOptions {
	o := &c.opt
	return store.DiskOptions{
		Dir: o.Dir, Limit: int64(o.Disk), Largest: max(o.slice(), store.MinChunk), Policy: o.Policy,
		Queue: max(int64(o.Memory)/8, 1), Log: c.log, Estate: c.env.Estate, RAM: c.store.tiers.RAM,
		New: func() store.MetadataRecord { return new(objectMetadata) }, Hash: keys.Hash, Known: o.loadedLimit(),
		Wanted:  c.mustLoad,
		Gone:    c.onDiskEvict,
		Mounted: func() { c.purges.deferred.AdoptFile() },
	}
}

// onDiskChunk is called when the disk tier finds the file of chunk n of an object. It adds the object to the table if
// necessary, and records that the chunk is on disk.
func (c *Cache) onDiskChunk(r store.MetadataRecord, n int) {
	m := r.(*objectMetadata)
	o := c.restore(m)
	if o == nil {
		c.store.tiers.Disk.Remove(m.ID) // the object's other chunks are obsolete too
		return
	}
	o.MarkOnDisk(n)
}

// restore returns the object that belongs to metadata read from disk, and creates it if necessary. It returns nil if
// the object has been purged, or if a better copy of it is already cached (see isBetterCopy).
func (c *Cache) restore(m *objectMetadata) *object {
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
	o.mayBeLoading.Store(true)
	o.mayBeUnparsed.Store(c.mayBeManifest(m, m.Size))
	c.store.insert(o, nil)
	c.purges.applyRecent(o, m)
	c.applyDeferredPurges(o, m)
	if o.IsInvalid() {
		return nil
	}
	return o
}

// isBetterCopy reports whether to keep a instead of b, two copies of one object on disk. It prefers the newer copy or,
// if their content is the same, the more complete one. A request during the startup scan can start a second copy, which
// a crash may leave incomplete.
func (c *Cache) isBetterCopy(a, b *objectMetadata) bool {
	if v := rules.StrongValidator(a.Header); v != "" && v == rules.StrongValidator(b.Header) && a.Size == b.Size &&
		a.Status == b.Status {
		if has, other := c.store.tiers.Disk.BodyBytes(a.ID), c.store.tiers.Disk.BodyBytes(b.ID); has != other {
			return has > other
		}
	}
	return !a.Answered.Before(b.Answered)
}

// onDiskEvict is called when the disk tier has dropped chunk n of an object. It records that the chunk is no longer on
// disk.
func (c *Cache) onDiskEvict(r store.MetadataRecord, n int) {
	m := r.Stored()
	for _, o := range c.store.table.variants(m.Key) {
		if o.meta.Load().ID == m.ID {
			o.Lost(n)
		}
	}
}

// An idle object that is only on disk gets unloaded: it leaves the table, and the disk tier keeps a small stub. A
// lookup loads the stubs of its key again.

// maxUnloadChecks bounds how many objects unloadIdle examines per call. Most of them may be in RAM and not eligible.
const maxUnloadChecks = 1 << 14

// loadedLimit returns how many idle objects on disk may keep their metadata in memory. At about 2 KiB each, they take
// up to a 64th of the size of the RAM tier, or 8 MiB if that is more.
func (o *Options) loadedLimit() int {
	if o.maxLoaded > 0 {
		return o.maxLoaded
	}
	return max(int(o.Memory)/64/2048, 4096)
}

// loadStubs reads back into memory the metadata of objects that are only on disk, for the key id and keys that differ
// only in spelling. It reports whether there were any. It reads files, so no lock may be held.
func (s *storage) loadStubs(id string) bool {
	return s.tiers.Disk != nil && s.tiers.Disk.LoadStubs(id)
}

// hasStub reports whether the key has an object on disk whose metadata is not in memory.
func (s *storage) hasStub(id string) bool {
	return s.tiers.Disk != nil && s.tiers.Disk.HasStub(id)
}

// unloadIdle drops the metadata of idle, disk-only objects from memory while more objects are loaded than
// Options.loadedLimit allows.
func (s *storage) unloadIdle(now time.Time) {
	for checked, n := 0, 0; n < tableShards && checked < maxUnloadChecks && s.tiers.Disk.ShouldUnload(); n++ {
		all := s.table.shards[s.unloadCursor%tableShards].list()
		s.unloadCursor++
		checked += len(all)
		for _, o := range all {
			o.Unload(now)
		}
	}
}

// reload returns o or, if o has been unloaded, a newly loaded object for the same files. It returns nil if the files
// are gone.
func (o *object) reload() *object {
	if !o.IsUnloaded() {
		return o
	}
	id := o.meta.Load().Key
	o.store.loadStubs(id)
	for _, p := range o.store.table.variants(id) {
		if p.meta.Load().ID == o.meta.Load().ID {
			return p
		}
	}
	return nil
}
