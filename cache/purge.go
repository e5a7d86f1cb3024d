package cache

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/cache/keys"
	"weir/cache/purge"
	"weir/cache/store"
)

// purges are the orders to forget, and the ways on which they come.
type purgeState struct {
	handler     http.Handler // operators'
	broadcaster *purge.Broadcaster
	bans        *banList     // nil without a disk
	lastPurge   atomic.Int64 // when something was purged last, Unix ns

	mu     sync.Mutex
	recent []purgeRule // the newest last; replaced, never changed
}

// An operatorsView is what operators see of the cache, and do to it.
type adminStore struct{ c *Cache }

var _ purge.Store = adminStore{}

// Purge implements purge.Store.
func (s adminStore) Purge(p purge.Order) int { return s.c.purge(p) }

// Look implements purge.Store.
func (s adminStore) Look(prefix string, limit int) ([]purge.Object, bool) {
	return s.c.listObjects(prefix, limit)
}

// soften makes an object one that must be validated before it is used again.
func (o *object) expire() {
	o.update(func(m *meta) {
		m.Verdict.Fresh, m.Verdict.SWR, m.Verdict.Immutable = 0, -1, false
	})
}

// about returns whether an object is what a purge is about. A URL is meant with
// all its variants, and with the same query once what is ignored is taken out.
func (c *Cache) purgeMatcher(p purge.Order) func(m *meta) bool {
	switch {
	case p.Tag != "":
		return func(m *meta) bool { return slices.Contains(m.Tags, p.Tag) }
	case p.Prefix != "":
		return func(m *meta) bool { return strings.HasPrefix(keys.CanonicalPath(m.Key), p.Prefix) }
	}
	t := keys.ParseTarget(p.URL)
	id := keys.TrimHost(c.keys.From("", t.Path, t.Query).ID)
	return func(m *meta) bool { return keys.Equivalent(keys.TrimHost(m.Key), id) }
}

const (
	// purgeMemory is how long a purge is remembered, for what was asked for before
	// it and comes after it.
	recentPurgeTTL = time.Minute
	// purgesKept is how many are; beyond, all that comes is validated before it is
	// used a second time.
	maxPurges = 4096
)

// A recent purge is one of the last minute.
type purgeRule struct {
	at      time.Time
	soft    bool
	matches func(m *meta) bool
}

// meanwhile purges an object that was on its way when a purge came.
func (p *purgeState) applyRecent(o *object, m *meta) {
	p.mu.Lock()
	recent := p.recent
	p.mu.Unlock()
	for _, r := range recent {
		if m.Asked.Before(r.at) && r.matches(m) {
			o.purge(r.soft)
		}
	}
}

// purge has an object validated before it is used again, or not found any more, also if it is lulled meanwhile.
func (o *object) purge(soft bool) {
	for o != nil {
		if soft {
			o.expire()
		} else {
			o.Invalidate()
		}
		if !o.IsUnloaded() {
			return
		}
		o = o.reload()
	}
}

// remember keeps a purge for a while.
func (p *purgeState) remember(r purgeRule) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := make([]purgeRule, 0, len(p.recent)+1)
	for _, old := range p.recent {
		if r.at.Sub(old.at) < recentPurgeTTL {
			kept = append(kept, old)
		}
	}
	if len(kept) >= maxPurges {
		kept = append(kept[:0], purgeRule{r.at, false, func(*meta) bool { return true }})
	}
	p.recent = append(kept, r)
}

// purge takes out, or makes stale, what is stored or on its way here.
func (c *Cache) purge(p purge.Order) (n int) {
	if p.At.IsZero() {
		p.At = time.Now()
	}
	c.purges.lastPurge.Store(p.At.UnixNano())
	matches := c.purgeMatcher(p)
	c.purges.remember(purgeRule{p.At, p.Soft, matches})
	c.ban(p)
	hit := func(o *object) bool {
		if m := o.meta.Load(); m.Asked.Before(p.At) && matches(m) {
			n++
			o.purge(p.Soft)
		}
		return true
	}
	if p.URL != "" {
		t := keys.ParseTarget(p.URL)
		c.store.loadStubs(c.keys.From("", t.Path, t.Query).ID)
		for _, o := range c.store.table.findByPath(p.URL) {
			hit(o)
		}
	} else {
		c.store.table.each(hit)
	}
	c.metrics.purged.add(int64(n))
	return n
}

// look lists objects by the beginning of their paths, as by keys.OfPath.
func (c *Cache) listObjects(prefix string, limit int) (objects []purge.Object, more bool) {
	now := time.Now()
	c.store.table.each(func(o *object) bool {
		m := o.meta.Load()
		if !strings.HasPrefix(keys.CanonicalPath(m.Key), prefix) {
			return true
		}
		if more = len(objects) >= limit; !more {
			objects = append(objects, o.status(m, now))
		}
		return !more
	})
	if more || c.store.tiers.Disk == nil {
		return objects, more
	}
	ctx, cancel := context.WithTimeout(c.background.ctx, listTimeout)
	defer cancel()
	all := c.store.tiers.Disk.EachStub(ctx, false, func(r store.Record, chunks []int) bool {
		m := r.(*meta)
		if !strings.HasPrefix(keys.CanonicalPath(m.Key), prefix) {
			return true
		}
		if more = len(objects) >= limit; !more {
			objects = append(objects, c.objectFromStub(m, chunks).status(m, now))
		}
		return !more
	})
	return objects, more || !all
}

// lookTime is how long files are read for an operator who looks for objects: more says that there may be others.
const listTimeout = 2 * time.Second

// sleeper is what an object would be if it were roused.
func (c *Cache) objectFromStub(m *meta, chunks []int) *object {
	o := newObject(c.store, m)
	for _, n := range chunks {
		o.MarkOnDisk(n)
	}
	return o
}

// status is what operators see of an object.
func (o *object) status(m *meta, now time.Time) purge.Object {
	age := m.age(now)
	s := purge.Object{Key: keys.Display(m.Key), Variant: m.redactedVariant(), Status: m.Status, Type: m.Header.Get("Content-Type"), Class: m.Class.String(), Tags: m.Tags,
		Size: m.Size, Age: age.Seconds(), Fresh: (m.Verdict.Fresh - age).Seconds()}
	u := o.Usage()
	s.Memory, s.Disk, s.Filling = u.Memory, u.Disk, u.Filling
	return s
}
