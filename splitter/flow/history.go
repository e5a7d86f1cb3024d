package flow

import (
	"slices"
	"time"
)

// enoughPast is how much there is to be before the newest key frame, in one complete group at least: players of HLS
// do badly with less to begin with.
const enoughPast = 3 * time.Second

// enoughSound is how much is kept where there is only sound, for outputs whose viewers begin with some of it.
const enoughSound = 8 * time.Second

// A mark is where a key frame begins, and when it came. Where there is only sound there is one every second.
type mark struct {
	cursor
	at time.Time
}

// remember keeps the present group when another one begins, and no more before it than is enough.
func (r *ring) remember(now time.Time) {
	if r.group.s == nil {
		return
	}
	r.older = append(r.older, mark{r.group, r.groupTime})
	for len(r.older) > 1 && now.Sub(r.older[1].at) >= enoughPast {
		r.older = slices.Delete(r.older, 0, 1)
	}
}

// keepOlder returns how many bytes are kept before the present group. It gives them up if that is too much, and before
// any flow has to give up its present group.
func (r *ring) keepOlder(head cursor) int64 {
	if len(r.older) == 0 {
		return 0
	}
	first := r.older[0].cursor
	if size := head.offset() - first.offset(); size > 2*maxGroup || !r.budget.affords(r, size) {
		r.forgetOlder()
		return 0
	}
	if old := r.past.Load(); old == nil || *old != first {
		r.past.Store(&first)
	}
	return r.group.offset() - first.offset()
}

func (r *ring) forgetOlder() {
	r.older = nil
	r.past.Store(nil)
}

// keepSound keeps some of the past of a flow that has only sound. Between before and head is what was published just now.
func (r *ring) keepSound(before, head cursor, now time.Time) {
	if n := len(r.older); n == 0 || now.Sub(r.older[n-1].at) >= time.Second {
		r.older = append(r.older, mark{before, now})
	}
	for len(r.older) > 1 && now.Sub(r.older[1].at) >= enoughSound {
		r.older = slices.Delete(r.older, 0, 1)
	}
	first := r.older[0].cursor
	if size := head.offset() - first.offset(); size > maxGroup || !r.budget.spend(r, size) {
		r.forget()
	} else if old := r.past.Load(); old == nil || *old != first {
		r.past.Store(&first)
	}
}
