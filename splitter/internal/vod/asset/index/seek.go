package index

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// A SeekIndex maps between file offsets and times in a file by interpolation. It starts with both ends of the file,
// and gains points with every read.
type SeekIndex struct {
	mu     sync.Mutex
	Points []SeekPoint // sorted by offset, and therefore by time
}

// A SeekPoint is a file offset and the approximate time there.
type SeekPoint struct {
	Offset int64
	Time   time.Duration
}

// MaxSeekPoints bounds the number of points in a SeekIndex. It is enough for one point per segment of a day-long file.
const MaxSeekPoints = 1 << 14

// Add inserts a point, unless the index is full or the point's time is out of order.
func (x *SeekIndex) Add(at int64, time time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i, known := slices.BinarySearchFunc(x.Points, at, func(m SeekPoint, at int64) int {
		return cmp.Compare(m.Offset, at)
	})
	if known || len(x.Points) == MaxSeekPoints || i > 0 && x.Points[i-1].Time >= time ||
		i < len(x.Points) && x.Points[i].Time <= time {
		return
	}
	x.Points = slices.Insert(x.Points, i, SeekPoint{at, time})
}

// Bracket returns the first point for which after is true, and the point before it.
func (x *SeekIndex) Bracket(after func(m SeekPoint) bool) (a, b SeekPoint) {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := slices.IndexFunc(x.Points, after)
	if i < 0 {
		i = len(x.Points) - 1
	}
	i = max(i, 1)
	return x.Points[i-1], x.Points[i]
}

// End returns the last point.
func (x *SeekIndex) End() SeekPoint {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.Points[len(x.Points)-1]
}

// TimeAt estimates the time at a file offset.
func (x *SeekIndex) TimeAt(at int64) time.Duration {
	a, b := x.Bracket(func(m SeekPoint) bool { return m.Offset > at })
	return a.Time + time.Duration(float64(b.Time-a.Time)*float64(at-a.Offset)/float64(b.Offset-a.Offset))
}

// OffsetAt estimates the file offset of a time.
func (x *SeekIndex) OffsetAt(at time.Duration) int64 {
	a, b := x.Bracket(func(m SeekPoint) bool { return m.Time > at })
	return a.Offset + int64(float64(b.Offset-a.Offset)*float64(at-a.Time)/float64(b.Time-a.Time))
}

// Limits of the search for a time in a file.
const (
	ProbeSize    = 256 << 10 // bytes read to find the timestamp at an offset
	MaxProbeSize = 16 << 20
	MaxProbes    = 40
)
