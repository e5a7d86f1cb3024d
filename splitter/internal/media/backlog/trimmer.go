package backlog

import (
	"slices"
	"weak"
)

const (
	// MaxRetained is how many bytes of a list a Trimmer leaves linked behind the newest item. It is more than any cache
	// keeps, and than any reader may fall behind before it skips ahead by itself.
	MaxRetained = 20 << 20
	// markInterval is the distance between the items at which a Trimmer can cut a list, in bytes.
	markInterval = 1 << 20
)

// A Trimmer bounds the memory that idle readers of a linked list hold. A position in such a list keeps all later items
// alive, and a reader that is blocked or forgotten never moves. The trimmer therefore remembers some items weakly. If
// one is still alive when it is far behind, its link is pointed at the live edge, which frees the items in between.
//
// The zero value is ready to use. Only the writer of the list may use it.
type Trimmer[T any] struct {
	marks []mark[T]
	next  int64 // the offset of the next mark
}

type mark[T any] struct {
	item   weak.Pointer[T]
	offset int64
}

// Add records the newest item, which follows offset bytes of the list. It calls relink for each old item that must
// point at the live edge.
func (t *Trimmer[T]) Add(item *T, offset int64, relink func(old *T)) {
	if offset < t.next {
		return
	}
	t.next = offset + markInterval
	t.marks = slices.DeleteFunc(t.marks, func(m mark[T]) (isFreed bool) {
		if offset-m.offset <= MaxRetained {
			return false
		}
		old := m.item.Value()
		if old != nil {
			relink(old)
		}
		return old == nil
	})
	t.marks = append(t.marks, mark[T]{weak.Make(item), offset})
}
