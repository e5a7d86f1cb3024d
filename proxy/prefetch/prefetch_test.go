package prefetch

import (
	"slices"
	"testing"
	"unsafe"
)

type node struct {
	state   [3 * cacheLine]byte
	further []any
	lists   int
}

func (n *node) ListState(l *List) {
	n.lists++
	l.Add(n.further...)
}

// covers reports whether the list has an address in the cache line of p.
func (l *List) covers(p *byte) bool {
	line := func(p *byte) uintptr { return uintptr(unsafe.Pointer(p)) / cacheLine }
	return slices.ContainsFunc(l.lines, func(q *byte) bool { return line(q) == line(p) })
}

func TestListFollowsPointersAndSlices(t *testing.T) {
	direct, element, dynamic, buffer := new(node), new(node), new(node), make([]byte, 1, 5*cacheLine)
	root := &node{further: []any{
		direct, []*node{element, nil}, []Lister{dynamic, nil}, buffer, nil, (*node)(nil), []byte(nil), "text", 7,
	}}
	var l List
	l.Add(root)
	for i, n := range []*node{root, direct, element, dynamic} {
		if n.lists != 1 || !l.covers(&n.state[0]) || !l.covers(&n.state[len(n.state)-1]) {
			t.Errorf("node %d was listed %d times, or is not covered", i, n.lists)
		}
	}
	if !l.covers(&buffer[:cap(buffer)][cap(buffer)-1]) {
		t.Error("the capacity of a slice is not covered")
	}
}

func TestListExpires(t *testing.T) {
	old := new(node)
	root := &node{further: []any{old}}
	var l List
	for range firstCollection + 1 {
		l.Load(root)
	}
	if !l.covers(&old.state[0]) {
		t.Fatal("the list has not been collected")
	}
	root.further = nil
	for range listTTL {
		l.Load(root)
	}
	if root.lists != 2 || slices.Contains(l.lines, &old.state[0]) {
		t.Errorf("after %d collections, the list has %d lines", root.lists, len(l.lines))
	}
}

func TestListIsBounded(t *testing.T) {
	large := make([]byte, 1<<20)
	var l List
	if l.Add(large); len(l.lines) != maxObject/cacheLine {
		t.Errorf("one object has %d lines", len(l.lines))
	}
	if l.Add(slices.Repeat([]any{large}, 100)...); len(l.lines) != maxLines {
		t.Errorf("the list has %d lines", len(l.lines))
	}
}
