package cache

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"weir/cache/keys"
)

// tableShards is the number of independently locked shards of the object table.
const tableShards = 64

// An objectTable maps cache keys to their objects and running fills. Its locks are held only briefly, and are acquired
// after an object's lock.
type objectTable struct {
	shards  [tableShards]tableShard
	pending atomic.Int64 // fills in all entries
}

// maxPendingFills bounds the fills that are waiting for the origin. A fill outlives the request that started it, so
// admission control does not bound them.
const maxPendingFills = 16384

type tableShard struct {
	mu      sync.RWMutex
	entries map[string]*tableEntry // by key ID
	byPath  map[string]*tableEntry // by keys.CanonicalPath; head of the list of entries with that path
	marked  int                    // bytes of the entries that were marked since the last count
}

// A tableEntry holds the state of one cache key.
type tableEntry struct {
	id         string
	prev, next *tableEntry // list of the entries with the same canonical path

	objects          []*object    // variants, newest first; copy-on-write
	fills            []*cacheFill // at most one open fill per coalescing key
	uncacheableUntil time.Time    // until then, requests bypass the cache
	noSliceUntil     time.Time    // until then, fills fetch the whole object, because its slices cannot be combined
}

func (e *tableEntry) isEmpty(now time.Time) bool {
	return len(e.objects) == 0 && len(e.fills) == 0 && !e.isMarked(now)
}

// maxMarkedBytes limits the memory, per shard, of entries that record that a key is uncacheable or cannot be fetched in
// slices. Such entries may hold no object, so the RAM tier's limit does not cover them.
const maxMarkedBytes = 256 << 10

func (e *tableEntry) isMarked(now time.Time) bool {
	return e.uncacheableUntil.After(now) || e.noSliceUntil.After(now)
}

func (e *tableEntry) weight() int { return 256 + len(e.id) }

// addMark counts an entry that was just marked uncacheable or unsliceable toward maxMarkedBytes. If that limit is
// exceeded, it clears the marks of all other entries in the shard, which only costs each of their keys one more
// coalesced request. mu must be held.
func (s *tableShard) addMark(e *tableEntry, now time.Time) {
	s.marked += e.weight()
	if s.marked <= maxMarkedBytes {
		return
	}
	s.marked = e.weight()
	for _, other := range s.entries {
		if other == e {
			continue
		}
		other.uncacheableUntil, other.noSliceUntil = time.Time{}, time.Time{}
		if other.isEmpty(now) {
			s.drop(other)
		}
	}
}

func newObjectTable() *objectTable {
	t := &objectTable{}
	for i := range t.shards {
		t.shards[i].entries, t.shards[i].byPath = map[string]*tableEntry{}, map[string]*tableEntry{}
	}
	return t
}

func (t *objectTable) shard(id string) *tableShard {
	return &t.shards[xxhash.Sum64String(keys.CanonicalPath(id))%tableShards]
}

// find returns the newest variant that matches the request headers, and until when the key is marked uncacheable.
func (t *objectTable) find(id string, req http.Header) (o *object, uncacheableUntil time.Time) {
	s := t.shard(id)
	s.mu.RLock()
	e := s.entries[id]
	if e == nil {
		s.mu.RUnlock()
		return nil, time.Time{}
	}
	objects, uncacheableUntil := e.objects, e.uncacheableUntil
	s.mu.RUnlock()
	return selectVariant(objects, req), uncacheableUntil
}

// selectVariant returns the first of objects that matches the request headers, or nil.
func selectVariant(objects []*object, req http.Header) *object {
	for _, o := range objects {
		if o.matches(req) {
			return o
		}
	}
	return nil
}

// variants returns all objects of a key. The caller must not modify the slice.
func (t *objectTable) variants(id string) []*object {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if e := s.entries[id]; e != nil {
		return e.objects
	}
	return nil
}

// findFill returns a running fill of a key that has no objects and is cacheable. It calls isWanted with the entry
// locked.
func (t *objectTable) findFill(id string, now time.Time, isWanted func(*cacheFill) bool) *cacheFill {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.entries[id]
	if e == nil || len(e.objects) > 0 || e.uncacheableUntil.After(now) {
		return nil
	}
	for _, f := range e.fills {
		if f.isOpen() && isWanted(f) {
			return f
		}
	}
	return nil
}

// findByPath returns the objects of all keys that have the same canonical path as id.
func (t *objectTable) findByPath(id string) (all []*object) {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	for e := s.byPath[keys.CanonicalPath(id)]; e != nil; e = e.next {
		all = append(all, e.objects...)
	}
	return all
}

// add creates an entry. mu must be held.
func (s *tableShard) add(id string) *tableEntry {
	path := keys.CanonicalPath(id)
	e := &tableEntry{id: id, next: s.byPath[path]}
	if e.next != nil {
		e.next.prev = e
	}
	s.byPath[path], s.entries[id] = e, e
	return e
}

// drop removes an entry. mu must be held.
func (s *tableShard) drop(e *tableEntry) {
	delete(s.entries, e.id)
	if e.next != nil {
		e.next.prev = e.prev
	}
	switch {
	case e.prev != nil:
		e.prev.next = e.next
	case e.next != nil:
		s.byPath[keys.CanonicalPath(e.id)] = e.next
	default:
		delete(s.byPath, keys.CanonicalPath(e.id))
	}
}

// update calls f, under the shard's lock, with the entry of a key. It creates the entry if necessary, and removes it if
// f leaves it empty.
func (t *objectTable) update(id string, f func(e *tableEntry)) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil {
		e = s.add(id)
	}
	now := time.Now()
	wasMarked := e.isMarked(now)
	fills := len(e.fills)
	f(e)
	t.pending.Add(int64(len(e.fills) - fills))
	switch {
	case e.isEmpty(now):
		s.drop(e)
	case !wasMarked && e.isMarked(now):
		s.addMark(e, now)
	}
}

// invalidate removes the objects of a key, and marks its running fills so that their results are not kept.
func (t *objectTable) invalidate(id string) {
	t.update(id, func(e *tableEntry) {
		for _, f := range e.fills {
			f.invalidated = true
		}
	})
	for _, o := range t.variants(id) {
		o.purge(false)
	}
}

// insert adds o as the newest variant of its key, and returns the objects that it replaces. If f is not nil, it is
// removed from the entry under the same lock.
func (t *objectTable) insert(o *object, f *cacheFill) (replaced []*object) {
	m := o.meta.Load()
	t.update(m.Key, func(e *tableEntry) {
		objects := []*object{o}
		for _, old := range e.objects {
			if old != o && m.replaces(old.meta.Load()) {
				replaced = append(replaced, old)
			} else if old != o {
				objects = append(objects, old)
			}
		}
		if len(objects) > maxVariants {
			replaced = append(replaced, objects[maxVariants:]...)
			objects = objects[:maxVariants]
		}
		e.objects, e.uncacheableUntil = objects, time.Time{}
		e.removeFill(f)
	})
	return replaced
}

// replaces reports whether old is the same variant, or a personal copy of what all viewers of its scheme now share.
func (m *objectMetadata) replaces(old *objectMetadata) bool {
	if old.isPersonal() && !m.isPersonal() {
		return m.provesStorable() && m.fitsScheme(old.isForHTTPS())
	}
	return old.Variant == m.Variant && slices.Equal(old.Vary, m.Vary)
}

// maxVariants bounds the variants of one key, because Vary on a header that differs in every request would fill the
// table.
const maxVariants = 32

func (e *tableEntry) removeFill(f *cacheFill) {
	e.fills = slices.DeleteFunc(e.fills, func(g *cacheFill) bool { return g == f })
}

// remove removes o from the table.
func (t *objectTable) remove(o *object) {
	t.removeIf(o, func(*tableEntry) bool { return true })
}

// unload removes o from the table if f succeeds in replacing it with a stub. It does nothing while the key has a
// running fill.
func (t *objectTable) unload(o *object, f func() bool) bool {
	return t.removeIf(o, func(e *tableEntry) bool { return len(e.fills) == 0 && f() })
}

// removeIf removes o if it is in the table, and ok returns true for its locked entry. It reports whether it did.
func (t *objectTable) removeIf(o *object, ok func(*tableEntry) bool) bool {
	id := o.meta.Load().Key
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil || !slices.Contains(e.objects, o) || !ok(e) {
		return false
	}
	e.objects = slices.DeleteFunc(slices.Clone(e.objects), func(p *object) bool { return p == o })
	if e.isEmpty(time.Now()) {
		s.drop(e)
	}
	return true
}

// each calls f for every object until f returns false. It holds no lock during the calls.
func (t *objectTable) each(f func(o *object) bool) {
	for i := range t.shards {
		for _, o := range t.shards[i].list() {
			if !f(o) {
				return
			}
		}
	}
}

func (s *tableShard) list() (all []*object) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, e := range s.entries {
		all = append(all, e.objects...)
	}
	return all
}

// removeExpired removes the entries that have no objects or fills, and are no longer marked uncacheable or unsliceable.
func (t *objectTable) removeExpired(now time.Time) {
	for i := range t.shards {
		t.shards[i].removeExpired(now)
	}
}

func (s *tableShard) removeExpired(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.marked = 0
	for _, e := range s.entries {
		switch {
		case e.isEmpty(now):
			s.drop(e)
		case e.isMarked(now):
			s.marked += e.weight()
		}
	}
}
