package frames

import "slices"

// MaxLag is the most pictures that may be decoded ahead (H.264 §A.3.1, H.265 §A.4.2).
const MaxReorderDepth = 16

// An order says when pictures are decoded. RTP says only when they are shown, and with B-frames those
// are two orders. A picture is decoded when that one is shown which has lag others behind it among those that have
// come: that needs no look ahead.
type dtsEstimator struct {
	depth     int
	recentPTS []int64 // the latest times at which pictures that have come are shown, sorted
	lastDTS   int64
}

// begin starts anew with a picture that is shown at a time, as if others had come before it, a step apart.
func (o *dtsEstimator) reset(at int64, depth, step int) {
	o.depth = max(o.depth, min(depth, MaxReorderDepth))
	o.recentPTS = o.recentPTS[:0]
	for i := o.depth; i > 0; i-- {
		o.recentPTS = append(o.recentPTS, at-int64(i*step))
	}
}

// next returns when a picture is decoded that is shown at a time. What it returns always grows. An encoder
// that does not tell its lag shows it with the first pictures.
func (o *dtsEstimator) next(at int64) int64 {
	i, _ := slices.BinarySearch(o.recentPTS, at)
	o.recentPTS = slices.Insert(o.recentPTS, i, at)
	o.depth = min(max(o.depth, len(o.recentPTS)-1-i), MaxReorderDepth)
	if len(o.recentPTS) > MaxReorderDepth+1 {
		o.recentPTS = slices.Delete(o.recentPTS, 0, 1)
	}
	o.lastDTS = max(o.recentPTS[max(0, len(o.recentPTS)-1-o.depth)], o.lastDTS+1)
	return o.lastDTS
}
