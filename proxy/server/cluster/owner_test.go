package cluster

import (
	"fmt"
	"math"
	"testing"
	"time"
)

func edges(n int, modes ...string) (all []Node) {
	for i := range n {
		name := fmt.Sprintf("edge%d", i)
		all = append(all, Node{Identity: Identity{Name: name, ID: newID(name), Role: Edge, Modes: modes}, State: Alive})
	}
	return all
}

// Keys are spread evenly over the edges, regardless of their order.
func TestOwnersAreBalanced(t *testing.T) {
	all := edges(5, "cache")
	reversed := []Node{all[4], all[3], all[2], all[1], all[0]}
	owned := map[string]int{}
	const keys = 10000
	for i := range keys {
		key := fmt.Sprintf("cache:/vod/%d.ts", i)
		n := selectOwner(all, "cache", key, skipNone)
		if other := selectOwner(reversed, "cache", key, skipNone); other.Name != n.Name {
			t.Fatalf("%s is owned by %s or %s", key, n.Name, other.Name)
		}
		owned[n.Name]++
	}
	for name, n := range owned {
		if math.Abs(float64(n)-keys/5) > keys/50 {
			t.Errorf("%s owns %d of %d", name, n, keys)
		}
	}
}

// When an edge leaves or joins, only its own keys move.
func TestOwnerMovesLittle(t *testing.T) {
	all := edges(5, "cache")
	fewer := all[:4]
	moved := 0
	const keys = 10000
	for i := range keys {
		key := fmt.Sprintf("cache:/vod/%d.ts", i)
		before, after := selectOwner(all, "cache", key, skipNone).Name, selectOwner(fewer, "cache", key, skipNone).Name
		if before != after {
			moved++
			if before != all[4].Name {
				t.Fatalf("%s moved from %s to %s", key, before, after)
			}
		}
	}
	if moved < keys/5-keys/50 || moved > keys/5+keys/50 {
		t.Errorf("%d of %d keys moved, want about a fifth", moved, keys)
	}
}

func TestOwnerHasTheMode(t *testing.T) {
	all := append(edges(1, "cache"), edges(3, "splitter")[2])
	f := func(mode, key, want string) {
		t.Helper()
		got := "none"
		if n := selectOwner(all, mode, key, skipNone); n != nil {
			got = n.Name
		}
		if got != want {
			t.Errorf("owner(%q, %q) = %s, want %s", mode, key, got, want)
		}
	}
	for i := range 20 {
		f("cache", fmt.Sprintf("cache:/%d", i), "edge0")
		f("splitter", fmt.Sprintf("splitter:/%d", i), "edge2")
		f("other", fmt.Sprintf("other:/%d", i), "none")
	}
}

// BenchmarkOwner measures the owner lookup that every request makes.
func BenchmarkOwner(b *testing.B) {
	for _, n := range []int{4, 20} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) {
			p := nodeConfig{name: "me", quiet: true}.build(b)
			defer p.transport.Shutdown() //nolint:errcheck // always returns nil
			now := time.Now()
			for i := range n - 1 {
				name := fmt.Sprintf("edge%d", i)
				id := Identity{Name: name, ID: newID(name), Epoch: 1, Role: Edge, Modes: []string{"splitter", "cache"}}
				p.members.all[id.instanceName()] = &member{Identity: id, since: now}
			}
			p.views.last.Store(nil)
			b.ReportAllocs()
			for b.Loop() {
				p.Owner("cache:/vod/movie/segment-000123.ts")
			}
		})
	}
}
