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
type purges struct {
	door   http.Handler // operators'
	spread *purge.Broadcaster
	bans   *bans        // nil without a disk
	at     atomic.Int64 // when something was purged last, Unix ns

	mu     sync.Mutex
	recent []recent // the newest last; replaced, never changed
}

// An operatorsView is what operators see of the cache, and do to it.
type operatorsView struct{ c *Cache }

var _ purge.Store = operatorsView{}

// Purge implements purge.Store.
func (s operatorsView) Purge(p purge.Order) int { return s.c.purge(p) }

// Look implements purge.Store.
func (s operatorsView) Look(prefix string, limit int) ([]purge.Object, bool) {
	return s.c.look(prefix, limit)
}

// soften makes an object one that must be validated before it is used again.
func (o *object) soften() {
	o.update(func(m *meta) {
		m.Verdict.Fresh, m.Verdict.SWR, m.Verdict.Immutable = 0, -1, false
	})
}

// about returns whether an object is what a purge is about. A URL is meant with
// all its variants, and with the same query once what is ignored is taken out.
func (c *Cache) about(p purge.Order) func(m *meta) bool {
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
	purgeMemory = time.Minute
	// purgesKept is how many are; beyond, all that comes is validated before it is
	// used a second time.
	purgesKept = 4096
)

// A recent purge is one of the last minute.
type recent struct {
	at    time.Time
	soft  bool
	about func(m *meta) bool
}

// meanwhile purges an object that was on its way when a purge came.
func (p *purges) meanwhile(o *object, m *meta) {
	p.mu.Lock()
	recent := p.recent
	p.mu.Unlock()
	for _, r := range recent {
		if m.Asked.Before(r.at) && r.about(m) {
			o.purge(r.soft)
		}
	}
}

// purge has an object validated before it is used again, or not found any more, also if it is lulled meanwhile.
func (o *object) purge(soft bool) {
	for o != nil {
		if soft {
			o.soften()
		} else {
			o.Invalidate()
		}
		if !o.IsUnloaded() {
			return
		}
		o = o.roused()
	}
}

// remember keeps a purge for a while.
func (p *purges) remember(r recent) {
	p.mu.Lock()
	defer p.mu.Unlock()
	kept := make([]recent, 0, len(p.recent)+1)
	for _, old := range p.recent {
		if r.at.Sub(old.at) < purgeMemory {
			kept = append(kept, old)
		}
	}
	if len(kept) >= purgesKept {
		kept = append(kept[:0], recent{r.at, false, func(*meta) bool { return true }})
	}
	p.recent = append(kept, r)
}

// purge takes out, or makes stale, what is stored or on its way here.
func (c *Cache) purge(p purge.Order) (n int) {
	if p.At.IsZero() {
		p.At = time.Now()
	}
	c.purges.at.Store(p.At.UnixNano())
	about := c.about(p)
	c.purges.remember(recent{p.At, p.Soft, about})
	c.ban(p)
	hit := func(o *object) bool {
		if m := o.meta.Load(); m.Asked.Before(p.At) && about(m) {
			n++
			o.purge(p.Soft)
		}
		return true
	}
	if p.URL != "" {
		t := keys.ParseTarget(p.URL)
		c.store.rouse(c.keys.From("", t.Path, t.Query).ID)
		for _, o := range c.store.table.spellings(p.URL) {
			hit(o)
		}
	} else {
		c.store.table.each(hit)
	}
	c.met.purged.add(int64(n))
	return n
}

// look lists objects by the beginning of their paths, as by keys.OfPath.
func (c *Cache) look(prefix string, limit int) (objects []purge.Object, more bool) {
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
	ctx, cancel := context.WithTimeout(c.background.ctx, lookTime)
	defer cancel()
	all := c.store.tiers.Disk.EachStub(ctx, false, func(r store.Record, chunks []int) bool {
		m := r.(*meta)
		if !strings.HasPrefix(keys.CanonicalPath(m.Key), prefix) {
			return true
		}
		if more = len(objects) >= limit; !more {
			objects = append(objects, c.sleeper(m, chunks).status(m, now))
		}
		return !more
	})
	return objects, more || !all
}

// lookTime is how long files are read for an operator who looks for objects: more says that there may be others.
const lookTime = 2 * time.Second

// sleeper is what an object would be if it were roused.
func (c *Cache) sleeper(m *meta, chunks []int) *object {
	o := newObject(c.store, m)
	for _, n := range chunks {
		o.MarkOnDisk(n)
	}
	return o
}

// status is what operators see of an object.
func (o *object) status(m *meta, now time.Time) purge.Object {
	age := m.age(now)
	s := purge.Object{Key: keys.Display(m.Key), Variant: m.shownVariant(), Status: m.Status, Type: m.Header.Get("Content-Type"), Class: m.Class.String(), Tags: m.Tags,
		Size: m.Size, Age: age.Seconds(), Fresh: (m.Verdict.Fresh - age).Seconds()}
	u := o.Usage()
	s.Memory, s.Disk, s.Filling = u.Memory, u.Disk, u.Filling
	return s
}
