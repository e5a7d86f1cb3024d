package asset

import (
	"slices"
	"sync"
	"time"
)

// A route says about when a film comes to a place in its file. It learns from all that is read, and knows the beginning and the
// end from the first on.
type seekIndex struct {
	mu     sync.Mutex
	points []seekPoint // by place, which is by time as well
}

// A mark is a place in the file, in bytes, and what the film shows about there.
type seekPoint struct {
	offset int64
	time   time.Duration
}

// maxMarks bounds what is kept: a day of segments has fewer.
const maxSeekPoints = 1 << 14

// add learns a mark, if it is between those that are around.
func (x *seekIndex) add(at int64, time time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, known := slices.BinarySearchFunc(x.points, at, func(m seekPoint, at int64) int { return int(min(max(m.offset-at, -1), 1)) })
	if known || len(x.points) == maxSeekPoints || i > 0 && x.points[i-1].time >= time || i < len(x.points) && x.points[i].time <= time {
		return
	}
	x.points = slices.Insert(x.points, i, seekPoint{at, time})
}

// around are the marks before and after a place that by compares with.
func (x *seekIndex) bracket(after func(m seekPoint) bool) (a, b seekPoint) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := slices.IndexFunc(x.points, after)
	if i < 0 {
		i = len(x.points) - 1
	}
	i = max(i, 1)
	return x.points[i-1], x.points[i]
}

// end is the last mark.
func (x *seekIndex) end() seekPoint {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.points[len(x.points)-1]
}

// time is about what is shown at a place.
func (x *seekIndex) timeAt(at int64) time.Duration {
	a, b := x.bracket(func(m seekPoint) bool { return m.offset > at })
	return a.time + time.Duration(float64(b.time-a.time)*float64(at-a.offset)/float64(b.offset-a.offset))
}

// place is about where something is shown.
func (x *seekIndex) offsetAt(at time.Duration) int64 {
	a, b := x.bracket(func(m seekPoint) bool { return m.time > at })
	return a.offset + int64(float64(b.offset-a.offset)*float64(at-a.time)/float64(b.time-a.time))
}
