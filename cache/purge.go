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
	"weir/proxy/optional"
)

// purgeState holds the sources of purges, and the purges that still apply to fills in flight and to unloaded objects.
type purgeState struct {
	handler     http.Handler // the admin API
	broadcaster *purge.Broadcaster
	deferred    *deferredPurgeList // nil without a disk tier
	lastPurge   atomic.Int64       // Unix nanoseconds

	mu     sync.Mutex
	recent []purgeRule // newest last; copy-on-write
}

// A purgeAdapter adapts a Cache to purge.PurgeableCache.
type purgeAdapter struct{ c *Cache }

var _ purge.PurgeableCache = purgeAdapter{}

// Purge implements purge.PurgeableCache.
func (s purgeAdapter) Purge(p purge.Order) int { return s.c.purge(p) }

// Sync makes the purges so far survive a power loss. The purge handler calls it before it responds.
func (s purgeAdapter) Sync(ctx context.Context) {
	if disk := s.c.store.tiers.Disk; disk != nil {
		disk.SyncRemovals(ctx)
	}
}

// Look implements purge.PurgeableCache.
func (s purgeAdapter) Look(prefix string, limit int) ([]purge.CachedObjectStatus, bool) {
	return s.c.listObjects(prefix, limit)
}

// expire marks the object stale, so that it is revalidated before its next use.
func (o *object) expire() {
	o.update(func(m *objectMetadata) {
		m.Verdict.Fresh, m.Verdict.SWR, m.Verdict.Immutable = 0, -1, false
	})
}

// purgeMatcher returns a function that reports whether an object matches p. A URL matches all variants and equivalent
// spellings, disregarding ignored query parameters.
func (c *Cache) purgeMatcher(p purge.Order) func(m *objectMetadata) bool {
	switch {
	case p.Tag != "":
		return func(m *objectMetadata) bool { return slices.Contains(m.Tags, p.Tag) }
	case p.Prefix != "":
		return func(m *objectMetadata) bool { return strings.HasPrefix(keys.CanonicalPath(m.Key), p.Prefix) }
	}
	t := keys.ParseTarget(p.URL)
	id := keys.TrimHost(c.keys.From("", t.Path, t.Query).ID)
	return func(m *objectMetadata) bool { return keys.Equivalent(keys.TrimHost(m.fileID()), id) }
}

const (
	// recentPurgeTTL is how long a purge still applies to fills that started before it.
	recentPurgeTTL = time.Minute
	// maxPurges is the maximum length of the list of recent purges, and of the deferredPurgeList. If the recent purges
	// exceed it, they are replaced by one purge that matches all fills in flight.
	maxPurges = 4096
)

// A purgeRule is a compiled purge. It applies to the matching objects that were requested before its time.
type purgeRule struct {
	at      time.Time
	soft    bool
	matches func(m *objectMetadata) bool
}

// applyRecent purges o if a matching purge arrived while it was being fetched.
func (p *purgeState) applyRecent(o *object, m *objectMetadata) {
	p.mu.Lock()
	recent := p.recent
	p.mu.Unlock()
	for _, r := range recent {
		if m.Asked.Before(r.at) && r.matches(m) {
			o.purge(r.soft)
		}
	}
}

// purge marks o stale if soft is set, and removes it otherwise. If o is unloaded concurrently, purge reloads it and
// tries again.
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

// remember adds a recent purge and drops the expired ones.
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
		kept = append(kept[:0], purgeRule{r.at, false, func(*objectMetadata) bool { return true }})
	}
	p.recent = append(kept, r)
}

// purge applies p to the cached objects and the fills in flight. It returns the number of loaded objects that matched.
func (c *Cache) purge(p purge.Order) (n int) {
	if p.At.IsZero() {
		p.At = time.Now()
	}
	c.purges.lastPurge.Store(p.At.UnixNano())
	matches := c.purgeMatcher(p)
	c.purges.remember(purgeRule{p.At, p.Soft, matches})
	c.deferPurge(p)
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

// listObjects lists up to limit objects whose path, escaped by keys.EscapePath, starts with prefix.
func (c *Cache) listObjects(prefix string, limit int) (objects []purge.CachedObjectStatus, more bool) {
	now := time.Now()
	list := func(o *object) bool {
		m := o.meta.Load()
		if !strings.HasPrefix(keys.CanonicalPath(m.Key), prefix) {
			return true
		}
		more = len(objects) >= limit
		if !more {
			objects = append(objects, o.status(m, now))
		}
		return !more
	}
	c.store.table.each(list)
	if more || c.store.tiers.Disk == nil {
		return objects, more
	}
	ctx, cancel := context.WithTimeout(c.background.ctx, listTimeout)
	defer cancel()
	all := c.store.tiers.Disk.EachStub(ctx, false, func(r store.MetadataRecord, chunks []int) bool {
		return list(c.objectFromStub(r.(*objectMetadata), chunks))
	})
	return objects, more || !all
}

// listTimeout bounds how long listObjects reads the files of unloaded objects.
const listTimeout = 2 * time.Second

// objectFromStub builds a temporary object from metadata read from disk, so that the admin API can list it. The object
// is not added to the object table.
func (c *Cache) objectFromStub(m *objectMetadata, chunks []int) *object {
	o := newObject(c.store, m)
	for _, n := range chunks {
		o.MarkOnDisk(n)
	}
	return o
}

// status describes the object for the admin API.
func (o *object) status(m *objectMetadata, now time.Time) purge.CachedObjectStatus {
	age := m.age(now)
	key := keys.Display(strings.Replace(m.Key, rangeSeparator, " ", 1))
	if m.SharedID != "" { // the viewer's parameters may be credentials
		key = keys.Display(m.SharedID) + " …"
	}
	s := purge.CachedObjectStatus{Key: key, Variant: m.redactedVariant(), Status: m.Status,
		Type: m.Header.Get("Content-Type"), Class: m.Class.String(), Tags: m.Tags,
		Size: m.Size, Age: age.Seconds(), Fresh: (m.Verdict.Fresh - age).Seconds()}
	u := o.Usage()
	s.Memory, s.Disk, s.Filling = u.Memory, u.Disk, u.Filling
	return s
}

var _ optional.Syncer = purgeAdapter{}
