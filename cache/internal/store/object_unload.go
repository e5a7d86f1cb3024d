package store

import "time"

// unloadDelay is how long an object must be unused before it can be unloaded.
const unloadDelay = 10 * time.Second

// Unload frees the object's metadata if the object is idle and its body is only on disk. The disk tier keeps a small
// stub, from which it can be loaded again.
func (o *Object) Unload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.invalid || !o.canUnload(now) {
		return
	}
	o.unloaded.Store(true) // set before reading lastAccess; a request does the reverse, so one side sees the other
	m := o.info.Record()
	if !o.isUnused(now) || !o.tiers.Home.Release(o.info, func() bool { return o.tiers.Disk.Unload(m) }) {
		o.unloaded.Store(false)
		return
	}
	o.invalid, o.slots = true, nil
}

// canUnload reports whether the object is idle, and has chunks on disk but none in RAM. mu must be held.
func (o *Object) canUnload(now time.Time) bool {
	if o.readers.count > 0 || len(o.fills) > 0 || o.gzip != nil && o.gzip.c != nil ||
		now.Sub(o.readers.idleSince) < unloadDelay || !o.isUnused(now) {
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

// IsUnloaded reports whether the object has been replaced with a stub. A new lookup returns a different Object.
func (o *Object) IsUnloaded() bool { return o.unloaded.Load() }

// DelayUnload restarts the idle time after which the object can be unloaded, because a reader may be about to open it.
func (o *Object) DelayUnload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.readers.idleSince = now
}
