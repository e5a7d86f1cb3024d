package cache

import (
	"time"
)

// An idle object that is only on disk gets unloaded: it leaves the table, and the disk tier keeps a small stub. A
// lookup loads the stubs of its key again.

// maxUnloadChecks bounds how many objects unloadIdle examines per call. Most of them may be in RAM and not eligible.
const maxUnloadChecks = 1 << 14

// loadedLimit returns how many idle objects on disk may keep their metadata in memory. At about 2 KiB each, they take
// up to a 64th of the size of the RAM tier.
func (o *Options) loadedLimit() int {
	if o.maxLoaded > 0 {
		return o.maxLoaded
	}
	return max(int(o.Memory)/64/2048, 1024)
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
