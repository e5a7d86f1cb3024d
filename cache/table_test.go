package cache

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/cache/internal/store"
	"weir/cache/keys"
)

// findByPath returns all objects with the same canonical path, after any sequence of insertions and removals.
func TestFindByPath(t *testing.T) {
	table, random := newObjectTable(), rand.New(rand.NewPCG(1, 2))
	ids := []string{"/a", "/a?x=1", "/a?x=2", "host\x00/a", "%/%61", "/b", "/b?x=1"}
	there := map[string]bool{}
	for range 1000 {
		id := ids[random.IntN(len(ids))]
		there[id] = !there[id]
		table.update(id, func(e *tableEntry) {
			if e.objects = nil; there[id] {
				o := &object{}
				o.meta.Store(&objectMetadata{BaseMetadata: store.BaseMetadata{Key: id}})
				e.objects = []*object{o}
			}
		})
		for _, path := range []string{"/a", "/b"} {
			var got, want []string
			for _, o := range table.findByPath(path) {
				got = append(got, o.meta.Load().Key)
			}
			for id, present := range there {
				if present && keys.CanonicalPath(id) == path {
					want = append(want, id)
				}
			}
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Fatalf("%s: %q, want %q", path, got, want)
			}
		}
	}
	for id := range there {
		table.update(id, func(e *tableEntry) { e.objects = nil })
	}
	table.removeExpired(time.Now())
	for i := range table.shards {
		if s := &table.shards[i]; len(s.entries)+len(s.byPath) > 0 {
			t.Error(fmt.Sprint(s.entries, s.byPath), "are left")
		}
	}
}
