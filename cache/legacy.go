package cache

import (
	"net/http"
	"slices"
	"strings"

	"weir/cache/internal/media"
	"weir/cache/keys"
	"weir/proxy/traffic/manifest"
)

// Earlier releases used the decoded path and the sorted query as the key. Their files on disk are found by that legacy
// key, and then take the key of the first request that uses them.

// adoptLegacy returns the object that an earlier release cached for the request, rekeyed to k. It returns nil if there
// is none.
func (c *Cache) adoptLegacy(k keys.Key, req *http.Request) *object {
	name := keys.NameOf(req.URL.Path, req.URL.RawPath)
	id := keys.LegacyID(k.ID)
	// Earlier releases sent "%2B" to the origin as "+", so they may have cached a different file.
	if id == k.ID || keys.IsRaw(name) && strings.Contains(strings.ToLower(name), "%2b") {
		return nil
	}
	whole := slices.DeleteFunc(slices.Clone(c.store.table.variants(id)), c.mayHaveUnscannedChunks)
	o := c.store.table.take(id, func(o *object) bool {
		return slices.Contains(whole, o) && !o.meta.Load().Written && o.matches(req.Header)
	})
	if o == nil {
		return nil
	}
	o.update(func(m *objectMetadata) { m.Key, m.Path, m.Query, m.Written = k.ID, name, k.Query, true })
	c.store.insert(o, nil)
	if o.IsInvalid() { // invalidated while it was out of the table
		c.store.table.remove(o)
		return nil
	}
	return o
}

// mayHaveUnscannedChunks reports whether the startup disk scan may still find more chunks of o. If so, o must keep the
// key that an earlier release gave it, because the scan looks it up by that key.
func (c *Cache) mayHaveUnscannedChunks(o *object) bool {
	size := o.meta.Load().Size
	return !c.store.tiers.Disk.IsScanned() && (size < 0 || o.Usage().Disk < size)
}

// detectLegacy enables lookups by legacy key if m was written by an earlier release.
func (c *Cache) detectLegacy(m *objectMetadata) {
	if !m.Written {
		c.store.hasLegacy.Store(true)
	}
}

// isUnparsedManifest reports whether o is a playlist or MPD that an earlier release fetched as a slice, and so stored
// with the lifetime of an ordinary file. It may read from the disk.
func (c *Cache) isUnparsedManifest(o *object) bool {
	m := o.meta.Load()
	isUnparsed := m.Class.IsLive() // the class that a name or type gives; a parsed live manifest is never on disk
	if m.Class == media.Other && m.Size > 0 {
		b := make([]byte, m.ChunkLen(0))
		n, _ := c.store.tiers.Disk.Read(m.ID, 0, b) // an unreadable chunk is not served either
		kind, _ := manifest.Sniff(b[:min(n, manifest.SniffSize)])
		isUnparsed = kind.IsManifest()
	}
	o.mayBeUnparsed.Store(isUnparsed)
	return isUnparsed
}

// take removes and returns the newest variant of a key that satisfies wanted, or nil.
func (t *objectTable) take(id string, wanted func(*object) bool) (o *object) {
	t.update(id, func(e *tableEntry) {
		if i := slices.IndexFunc(e.objects, wanted); i >= 0 {
			o = e.objects[i]
			e.objects = slices.Delete(slices.Clone(e.objects), i, i+1)
		}
	})
	return o
}
