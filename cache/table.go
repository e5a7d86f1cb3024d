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

// tableShards is how many locks lookups share.
const tableShards = 64

// A table finds objects by key, and the fills that are to bring them. Its locks
// are held for the look only; objects' locks come before them.
type objectTable struct {
	shards  [tableShards]tableShard
	pending atomic.Int64 // fills in all entries
}

// maxPendingFills bounds the fills that are waiting for the origin. A fill outlives the request that started it, so
// admission control does not bound them.
const maxPendingFills = 16384

type tableShard struct {
	mu      sync.RWMutex
	entries map[string]*tableEntry // by id
	byPath  map[string]*tableEntry // by place, see keys.PlaceOf: the first one about it
	marked  int                    // bytes of the entries that were marked since the last count
}

// An entry is all there is of one key.
type tableEntry struct {
	id         string
	prev, next *tableEntry // of the same place

	objects          []*object // variants, the newest first; replaced, never changed
	fills            []*fill   // at most one for each set of credentials
	uncacheableUntil time.Time // until then, requests go on by themselves: what came was not to be shared
	noSliceUntil     time.Time // until then, nobody asks for slices: they cannot be put together
}

func (e *tableEntry) isEmpty(now time.Time) bool {
	return len(e.objects) == 0 && len(e.fills) == 0 && !e.isMarked(now)
}

// maxMarkedBytes bounds, per shard, the entries that are marked as unshared or unsliced. They need no object, so the
// RAM tier does not bound them.
const maxMarkedBytes = 256 << 10

func (e *tableEntry) isMarked(now time.Time) bool {
	return e.uncacheableUntil.After(now) || e.noSliceUntil.After(now)
}

func (e *tableEntry) weight() int { return 256 + len(e.id) }

// addMark accounts for a newly marked entry. At the bound it clears all other marks, which costs each of their keys
// one more coalesced request. mu must be held.
func (s *tableShard) addMark(e *tableEntry, now time.Time) {
	if s.marked += e.weight(); s.marked <= maxMarkedBytes {
		return
	}
	s.marked = e.weight()
	for _, other := range s.entries {
		if other == e {
			continue
		}
		if other.uncacheableUntil, other.noSliceUntil = (time.Time{}), (time.Time{}); other.isEmpty(now) {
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

// find returns the newest object for a request, and until when requests of this
// key go on by themselves.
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

// choose returns the newest variant for a request.
func selectVariant(objects []*object, req http.Header) *object {
	for _, o := range objects {
		if o.matches(req) {
			return o
		}
	}
	return nil
}

// all returns every variant of a key.
func (t *objectTable) variants(id string) []*object {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	if e := s.entries[id]; e != nil {
		return e.objects
	}
	return nil
}

// spellings returns the objects of all keys that are about the path of an id.
func (t *objectTable) findByPath(id string) (all []*object) {
	s := t.shard(id)
	s.mu.RLock()
	defer s.mu.RUnlock()
	for e := s.byPath[keys.CanonicalPath(id)]; e != nil; e = e.next {
		all = append(all, e.objects...)
	}
	return all
}

// add makes an entry. mu is held.
func (s *tableShard) add(id string) *tableEntry {
	place := keys.CanonicalPath(id)
	e := &tableEntry{id: id, next: s.byPath[place]}
	if e.next != nil {
		e.next.prev = e
	}
	s.byPath[place], s.entries[id] = e, e
	return e
}

// drop takes an entry out. mu is held.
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

// change calls f with the entry of a key, which it makes if need be and removes
// if nothing is left in it.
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

// outdate kills all of a key, and what is on its way once it has come.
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

// insert puts an object in front of its key's and returns those that it replaces.
// f is settled in the same moment; it may be nil.
func (t *objectTable) insert(o *object, f *fill) (replaced []*object) {
	m := o.meta.Load()
	t.update(m.Key, func(e *tableEntry) {
		objects := []*object{o}
		for _, old := range e.objects {
			if old != o && old.meta.Load().Variant == m.Variant && slices.Equal(old.meta.Load().Vary, m.Vary) {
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

// maxVariants bounds what one key may hold: a Vary on something that is never
// the same twice would fill the table.
const maxVariants = 32

func (e *tableEntry) removeFill(f *fill) {
	e.fills = slices.DeleteFunc(e.fills, func(g *fill) bool { return g == f })
}

// remove takes an object out.
func (t *objectTable) remove(o *object) {
	id := o.meta.Load().Key
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil {
		return
	}
	if slices.Contains(e.objects, o) {
		e.objects = slices.DeleteFunc(slices.Clone(e.objects), func(p *object) bool { return p == o })
	}
	if e.isEmpty(time.Now()) {
		s.drop(e)
	}
}

// release takes an object out that is the disk's alone from now on: f makes it so, or is false. It stays as long as
// somebody asks the origin about its key.
func (t *objectTable) unload(o *object, f func() bool) bool {
	id := o.meta.Load().Key
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.entries[id]
	if e == nil || len(e.fills) > 0 || !slices.Contains(e.objects, o) || !f() {
		return false
	}
	e.objects = slices.DeleteFunc(slices.Clone(e.objects), func(p *object) bool { return p == o })
	if e.isEmpty(time.Now()) {
		s.drop(e)
	}
	return true
}

// each calls f with every object, until it returns false.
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

// tidy forgets what was not to be shared long ago.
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
