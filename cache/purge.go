package cache

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/purgelist"
	"weir/cache/internal/store"
	"weir/cache/keys"
	"weir/cache/purge"
	"weir/proxy/traffic/httprule"
)

// purgeState holds the sources of purges, and the purges that still apply to fills in flight and to unloaded objects.
type purgeState struct {
	broadcaster *purge.Broadcaster
	recent      purgelist.Recent
	deferred    *purgelist.Deferred // nil without a disk tier
	lastPurge   atomic.Int64        // Unix nanoseconds
}

// Purge applies the orders here, sends them to the other edges, and returns the number of this edge's objects that they
// have matched.
func (c *Cache) Purge(ctx context.Context, orders []purge.Order) (n int, err error) {
	now := time.Now()
	for i := range orders {
		orders[i].At = now
		n += c.purge(orders[i])
		c.purges.broadcaster.Send(orders[i])
	}
	if err := c.syncPurges(ctx, orders); err != nil {
		return n, fmt.Errorf("the purge is in effect, but cannot be stored, so a restart may undo it; repair "+
			"-cache.dir and repeat it: %w", err)
	}
	return n, nil
}

// syncPurges makes purges that have been applied survive a restart or a power loss. If the files cannot be deleted now,
// the deferred list stands in for that.
func (c *Cache) syncPurges(ctx context.Context, purges []purge.Order) error {
	disk := c.store.tiers.Disk
	if disk == nil || disk.IsClosed() {
		return nil
	}
	if disk.SyncRemovals(ctx) {
		return c.purges.deferred.Flush()
	}
	for i, p := range purges {
		purges[i] = c.withoutCredentials(p)
	}
	return c.purges.deferred.Add(purges...)
}

// expire marks the object stale, so that it is revalidated before its next use.
func (o *object) expire() {
	o.update(func(m *objectMetadata) {
		m.Verdict.Fresh, m.Verdict.SWR, m.Verdict.Immutable = 0, -1, false
	})
}

func (m *objectMetadata) forPurge() purgelist.Object {
	return purgelist.Object{Key: m.Key, FileID: m.fileID(), Tags: m.Tags, Asked: m.Asked}
}

// applyRecent purges o if a matching purge arrived while it was being fetched.
func (p *purgeState) applyRecent(o *object, m *objectMetadata) {
	for _, r := range p.recent.Matching(m.forPurge()) {
		o.purge(r.IsSoft)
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

// purge applies p to the cached objects and the fills in flight. It returns the number of loaded objects that matched.
func (c *Cache) purge(p purge.Order) (n int) {
	if p.At.IsZero() {
		p.At = time.Now()
	}
	p = c.withoutCredentials(p)
	t := keys.ParseTarget(p.URL)
	c.purges.lastPurge.Store(p.At.UnixNano())
	rule := purgelist.Compile(p, &c.keys)
	c.purges.recent.Add(rule)
	c.deferPurge(p)
	hit := func(o *object) bool {
		if rule.AppliesTo(o.meta.Load().forPurge()) {
			n++
			o.purge(p.Soft)
		}
		return true
	}
	if p.URL != "" {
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

// withoutCredentials removes from the URL of p what the rule option credential keeps out of keys.
func (c *Cache) withoutCredentials(p purge.Order) purge.Order {
	t := keys.ParseTarget(p.URL)
	if declared := c.optionsOf(keys.PathOf(t.Path)).credentials; p.URL != "" && declared != nil {
		t.Query = declared.Parameters.Strip(t.Query)
		p.URL = t.String()
	}
	return p
}

// ListObjects lists up to limit objects whose path, escaped by keys.EscapePath, starts with prefix. more is
// true if there may be others.
func (c *Cache) ListObjects(prefix string, limit int) (objects []purge.CachedObjectStatus, more bool) {
	now := time.Now()
	list := func(o *object) bool {
		m := o.meta.Load()
		if !strings.HasPrefix(keys.CanonicalPath(m.Key), prefix) {
			return true
		}
		more = len(objects) >= limit
		if !more {
			objects = append(objects, c.listedStatus(o, m, now))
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

// listTimeout bounds how long ListObjects reads the files of unloaded objects.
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

// listedStatus is status without the declared credentials of an object that was stored before their rule.
func (c *Cache) listedStatus(o *object, m *objectMetadata, now time.Time) purge.CachedObjectStatus {
	s, rule := o.status(m, now), c.optionsOf(keys.PathOf(m.Path)).credentials
	if rule != nil && rule.AreIn(m.keyedQuery(), nil) {
		s.Key = media.TrimQuery(s.Key) + " …"
	}
	return s
}

// status describes the object for the admin API.
func (o *object) status(m *objectMetadata, now time.Time) purge.CachedObjectStatus {
	age := m.age(now)
	key := keys.Display(strings.Replace(m.Key, rangeSeparator, " ", 1))
	if m.SharedID != "" { // the viewer's parameters may be credentials
		key = keys.Display(m.SharedID) + " …"
	}
	s := purge.CachedObjectStatus{Key: httprule.RedactTokens(key), Variant: m.redactedVariant(), Status: m.Status,
		Type: m.Header.Get("Content-Type"), Class: m.Class.String(), Tags: m.Tags,
		Size: m.Size, Age: age.Seconds(), Fresh: (m.Verdict.Fresh - age).Seconds()}
	u := o.Usage()
	s.Memory, s.Disk, s.Filling = u.Memory, u.Disk, u.Filling
	return s
}

// deferPurge saves p in the deferred list, so that it also applies to objects that are only on disk. A purge by URL
// is not saved if all its objects can be looked up directly by key.
func (c *Cache) deferPurge(p purge.Order) {
	if c.store.tiers.Disk == nil || c.store.tiers.Disk.IsClosed() ||
		p.URL != "" && !c.keys.Host && c.store.tiers.Disk.IsScanned() {
		return
	}
	if err := c.purges.deferred.Add(p); err != nil {
		c.store.tiers.Disk.ReportError(fmt.Errorf("save pending purges: %w", err))
	}
}

// applyDeferredPurges purges an object that was just loaded from disk if it matches a purge in the deferred list.
func (c *Cache) applyDeferredPurges(o *object, m *objectMetadata) {
	for _, p := range c.purges.deferred.Matching(m.forPurge()) {
		c.metrics.purged.inc()
		o.purge(p.IsSoft)
	}
}

// mustLoad reports whether an object that the startup disk scan found matches a deferred purge. The scan must then load
// the object, so that it gets purged.
func (c *Cache) mustLoad(r store.MetadataRecord) bool {
	m := r.(*objectMetadata)
	c.detectLegacy(m)
	return len(c.purges.deferred.Matching(m.forPurge())) > 0
}
