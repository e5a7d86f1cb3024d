package cache

import (
	"time"
)

// Objects that are on the disk only, and that nobody has asked for lately, are lulled: the table forgets them, and the
// disk keeps a note. Whoever looks for one has it roused first.

// lullLooks is how many objects are looked at in a second: most may be in RAM.
const maxUnloadChecks = 1 << 14

// knownMost is how many objects on the disk are known whole though nobody needs them: a sixty-fourth of the RAM
// tier, at 2 KiB each.
func (o *Options) loadedLimit() int {
	if o.maxLoaded > 0 {
		return o.maxLoaded
	}
	return max(int(o.Memory)/64/2048, 1024)
}

// rouse makes objects of a key known again of which there are only notes, and of those that are the same key
// written in another way. It reads files, so no lock is held. It reports whether there were any.
func (s *storage) loadStubs(id string) bool {
	return s.tiers.Disk != nil && s.tiers.Disk.LoadStubs(id)
}

// sleeps reports whether there is a note of a key.
func (s *storage) hasStub(id string) bool {
	return s.tiers.Disk != nil && s.tiers.Disk.HasStub(id)
}

// lull has the disk keep notes of what is not needed, as long as too much is known.
func (s *storage) unloadIdle(now time.Time) {
	for looked, turn := 0, 0; turn < tableShards && looked < maxUnloadChecks && s.tiers.Disk.ShouldUnload(); turn++ {
		all := s.table.shards[s.unloadCursor%tableShards].list()
		s.unloadCursor++
		looked += len(all)
		for _, o := range all {
			o.Unload(now)
		}
	}
}

// roused returns what an object is now: another one if it has been lulled, and nil if it has gone since.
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
