package store

import "time"

// lullAfter is how long nobody has asked for an object that is lulled.
const unloadDelay = 10 * time.Second

// Lull has only a note kept of an object, if it is on the disk and nobody needs it.
func (o *Object) Unload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.invalid || !o.canUnload(now) {
		return
	}
	o.unloaded.Store(true) // before the look at used: whoever uses the object looks in the other order
	m := o.info.Record()
	if !o.isUnused(now) || !o.tiers.Home.Release(o.info, func() bool { return o.tiers.Disk.Unload(m) }) {
		o.unloaded.Store(false)
		return
	}
	o.invalid, o.slots = true, nil
}

// idle reports whether nothing is being done with an object, and nothing of it is in RAM. mu is held.
func (o *Object) canUnload(now time.Time) bool {
	if o.readers.count > 0 || len(o.fills) > 0 || o.gzip != nil && o.gzip.c != nil || now.Sub(o.readers.idleSince) < unloadDelay || !o.isUnused(now) {
		return false
	}
	disk := false
	for i := range o.slots {
		s := &o.slots[i]
		if s.ram != nil || s.loading {
			return false
		}
		disk = disk || s.disk
	}
	return disk
}

func (o *Object) isUnused(now time.Time) bool {
	return now.Unix()-o.lastAccess.Load() >= int64(unloadDelay/time.Second)
}

// Asleep reports whether there is only a note of the object: then it is another one that is found.
func (o *Object) IsUnloaded() bool { return o.unloaded.Load() }

// Expect says that somebody may be about to read the object: it is not lulled for a while.
func (o *Object) DelayUnload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.readers.idleSince = now
}
