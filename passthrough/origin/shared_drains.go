package origin

import (
	"maps"
	"slices"
	"time"
)

// A shared drain holds at every edge. Unlike a local one, it also applies to an origin that a reload or an agent adds
// later.

// SharedDrains returns the set of names with a shared drain.
func (b *Balancer) SharedDrains() map[string]bool {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	return maps.Clone(b.table.sharedDrains)
}

// UpdateSharedDrains starts or ends the shared drain of each name. Ending one ends a local drain too.
func (b *Balancer) UpdateSharedDrains(changes map[string]bool) {
	t := b.table
	for name, on := range changes {
		if !on {
			t.drain(name, false, time.Now())
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.Copy(t.sharedDrains, changes)
	maps.DeleteFunc(t.sharedDrains, func(_ string, on bool) bool { return !on })
	t.applySharedDrains(t.allLocked())
}

// applySharedDrains marks those of the origins that have a shared drain. t.mu must be held.
func (t *originTable) applySharedDrains(origins []*origin) {
	for _, o := range origins {
		on := t.sharedDrainOf(o) != ""
		if o.agent.sharedDrain && !on {
			o.health.Recovered = time.Now()
		}
		o.agent.sharedDrain = on
	}
}

// sharedDrainOf returns the name by which o has a shared drain, or "". t.mu must be held.
func (t *originTable) sharedDrainOf(o *origin) string {
	for _, name := range []string{o.Entry.Name, o.name} {
		if t.sharedDrains[name] {
			return name
		}
	}
	return ""
}

// FindSharedDrain returns the name of a shared drain that applies to an origin with the given name, or "". The two
// differ if one is a hostname, and the other one of its addresses. exists is false if there is no such origin.
func (b *Balancer) FindSharedDrain(name string) (drain string, exists bool) {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	for _, o := range b.table.allLocked() {
		if o.hasName(name) && drain == "" {
			drain, exists = b.table.sharedDrainOf(o), true
		}
	}
	return drain, exists
}

func (o *origin) hasName(name string) bool { return o.name == name || o.Entry.Name == name }

// Sessions returns the sessions at each origin that has any, by "scheme://name". An HTTP origin is idle between two
// segments, so each stream that it serves counts as a session.
func (b *Balancer) Sessions() map[string]int {
	all, active := map[string]int{}, b.table.index.Active()
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	for _, o := range slices.Concat(b.table.allLocked(), b.table.retired) {
		n := o.sessions
		if o.IsHTTP() {
			n = max(n, len(active[o.name]))
		}
		if o.IsHTTP() && o.meter.Load().Recent().Requests > 0 && b.table.isAloneInPool(o) {
			n = max(n, 1) // the index has no streams of such a pool
		}
		if n > 0 {
			all[o.URL.Scheme+"://"+o.name] += n
		}
	}
	return all
}

// isAloneInPool reports whether o is a folder, or the only server for some path. t.mu must be held.
func (t *originTable) isAloneInPool(o *origin) bool {
	isOnly := func(p *pool) bool { return len(p.origins) == 1 && p.origins[0] == o }
	return o.IsFolder() || slices.ContainsFunc(t.pools, isOnly)
}
