package asset

import (
	"slices"
	"sync"
	"time"
)

// A route says about when a film comes to a place in its file. It learns from all that is read, and knows the beginning and the
// end from the first on.
type route struct {
	mu    sync.Mutex
	marks []mark // by place, which is by time as well
}

// A mark is a place in the file, in bytes, and what the film shows about there.
type mark struct {
	at   int64
	time time.Duration
}

// maxMarks bounds what is kept: a day of segments has fewer.
const maxMarks = 1 << 14

// add learns a mark, if it is between those that are around.
func (r *route) add(at int64, time time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i, known := slices.BinarySearchFunc(r.marks, at, func(m mark, at int64) int { return int(min(max(m.at-at, -1), 1)) })
	if known || len(r.marks) == maxMarks || i > 0 && r.marks[i-1].time >= time || i < len(r.marks) && r.marks[i].time <= time {
		return
	}
	r.marks = slices.Insert(r.marks, i, mark{at, time})
}

// around are the marks before and after a place that by compares with.
func (r *route) around(after func(m mark) bool) (a, b mark) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.marks, after)
	if i < 0 {
		i = len(r.marks) - 1
	}
	i = max(i, 1)
	return r.marks[i-1], r.marks[i]
}

// end is the last mark.
func (r *route) end() mark {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.marks[len(r.marks)-1]
}

// time is about what is shown at a place.
func (r *route) time(at int64) time.Duration {
	a, b := r.around(func(m mark) bool { return m.at > at })
	return a.time + time.Duration(float64(b.time-a.time)*float64(at-a.at)/float64(b.at-a.at))
}

// place is about where something is shown.
func (r *route) place(at time.Duration) int64 {
	a, b := r.around(func(m mark) bool { return m.time > at })
	return a.at + int64(float64(b.at-a.at)*float64(at-a.time)/float64(b.time-a.time))
}
