package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
)

// However the cluster has grown, the edges that a new owner asks are exactly those that have owned the key before.
func TestPreviousOwnersFollowHistory(t *testing.T) {
	var nodes []Node
	history := map[string][]string{} // the owners of each key, the latest first
	for i := range 12 {
		name := fmt.Sprint("edge", i)
		nodes = append(nodes, Node{
			Identity: Identity{Name: name, ID: newID(name), Epoch: uint64(i), Role: Edge},
			State:    Alive,
		})
		view := slices.Clone(nodes)
		view[i].Self = true
		for k := range 200 {
			key := fmt.Sprint("/", k)
			if !selectOwner(view, "", key, skipNone).Self {
				continue
			}
			var got []string
			for _, n := range previousOwners(view, "", key, true) {
				got = append(got, n.Name)
			}
			if want := history[key]; !slices.Equal(got, want[:min(len(want), maxPreviousOwners)]) {
				t.Errorf("%s asks %v for %s, want %v", name, got, key, want)
			}
			if late := previousOwners(view, "", key, false); len(late) > 0 {
				t.Errorf("%s asks %s after its warm-up", name, late[0].Name)
			}
			history[key] = slices.Insert(history[key], 0, name)
		}
	}
	order := rankEdges(nodes, "", "/0")
	order[0].State, order[1].Self = Draining, true
	if got := previousOwners(nodes, "", "/0", false); !slices.Equal(got, order[:1]) {
		t.Errorf("the heir of a draining edge asks %v", got)
	}
}

func TestOnlyPlainFillsAcceptCachedCopy(t *testing.T) {
	f := func(path, header string, want bool) {
		t.Helper()
		req, _ := http.NewRequest(http.MethodGet, path, nil)
		if req.Header.Set(header, "x"); acceptsCachedCopy(req) != want {
			t.Errorf("%s with %s: want %v", path, header, want)
		}
	}
	f("/a/1.ts", "Range", true)
	f("/a/index.m3u8", "Accept", false)
	f("/a/1.ts", "If-None-Match", false)
	f("/a/1.ts", "If-Modified-Since", false)
	f("/a/1.ts", "Cache-Control", false)
}
