package store

import "time"

// lullAfter is how long nobody has asked for an object that is lulled.
const lullAfter = 10 * time.Second

// Lull has only a note kept of an object, if it is on the disk and nobody needs it.
func (o *Object) Unload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dead || !o.idle(now) {
		return
	}
	o.asleep.Store(true) // before the look at used: whoever uses the object looks in the other order
	m := o.is.Record()
	if !o.unused(now) || !o.tiers.Home.Release(o.is, func() bool { return o.tiers.Disk.Unload(m) }) {
		o.asleep.Store(false)
		return
	}
	o.dead, o.slots = true, nil
}

// idle reports whether nothing is being done with an object, and nothing of it is in RAM. mu is held.
func (o *Object) idle(now time.Time) bool {
	if o.audience.readers > 0 || len(o.bodies) > 0 || o.packed != nil && o.packed.c != nil || now.Sub(o.audience.left) < lullAfter || !o.unused(now) {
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

func (o *Object) unused(now time.Time) bool {
	return now.Unix()-o.used.Load() >= int64(lullAfter/time.Second)
}

// Asleep reports whether there is only a note of the object: then it is another one that is found.
func (o *Object) IsUnloaded() bool { return o.asleep.Load() }

// Expect says that somebody may be about to read the object: it is not lulled for a while.
func (o *Object) DelayUnload(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.audience.left = now
}
