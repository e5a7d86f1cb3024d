package cache

import (
	"net/http"
	"slices"
	"strings"

	"weir/cache/keys"
)

// Older versions stored under one key what viewers write in several ways: the path decoded, the query
// sorted. What they have left on the disk is found by that key, and has from then on the one of the
// viewer who asked for it.

// inherit returns what an older version has stored for a request, nil for nothing.
func (c *Cache) adoptLegacy(k keys.Key, req *http.Request) *object {
	name := keys.NameOf(req.URL.Path, req.URL.RawPath)
	id := keys.LegacyID(k.ID)
	if id == k.ID || keys.IsRaw(name) && strings.Contains(strings.ToLower(name), "%2b") { // it has asked for a plus, which may be another file
		return nil
	}
	whole := slices.DeleteFunc(slices.Clone(c.store.table.variants(id)), c.mayHaveUnscannedChunks)
	o := c.store.table.take(id, func(o *object) bool {
		return slices.Contains(whole, o) && !o.meta.Load().Written && o.matches(req.Header)
	})
	if o == nil {
		return nil
	}
	o.update(func(m *meta) { m.Key, m.Path, m.Query, m.Written = k.ID, name, k.Query, true })
	for _, old := range c.store.table.insert(o, nil) {
		old.Invalidate()
	}
	if o.IsInvalid() { // it has died in between, when nobody could find it
		c.store.table.remove(o)
		return nil
	}
	return o
}

// isFoundStill reports whether there may be more of an object on the disk than is known: that is told by its old key.
func (c *Cache) mayHaveUnscannedChunks(o *object) bool {
	size := o.meta.Load().Size
	return !c.store.tiers.Disk.IsScanned() && (size < 0 || o.Usage().Disk < size)
}

// inherited notes whether anything on the disk is of an older version.
func (c *Cache) detectLegacy(m *meta) {
	if !m.Written {
		c.store.hasLegacy.Store(true)
	}
}

// take takes the newest object of a key out that is wanted; nil if there is none.
func (t *objectTable) take(id string, wanted func(*object) bool) (o *object) {
	t.update(id, func(e *tableEntry) {
		if i := slices.IndexFunc(e.objects, wanted); i >= 0 {
			o = e.objects[i]
			e.objects = slices.Delete(slices.Clone(e.objects), i, i+1)
		}
	})
	return o
}
