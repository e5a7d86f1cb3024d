package frames

import "slices"

// MaxLag is the most pictures that may be decoded ahead (H.264 §A.3.1, H.265 §A.4.2).
const MaxReorderDepth = 16

// An order says when pictures are decoded. RTP says only when they are shown, and with B-frames those
// are two orders. A picture is decoded when that one is shown which has lag others behind it among those that have
// come: that needs no look ahead.
type order struct {
	lag   int
	shown []int64 // the latest times at which pictures that have come are shown, sorted
	last  int64
}

// begin starts anew with a picture that is shown at a time, as if others had come before it, a step apart.
func (o *order) begin(at int64, lag, step int) {
	o.lag = max(o.lag, min(lag, MaxReorderDepth))
	o.shown = o.shown[:0]
	for i := o.lag; i > 0; i-- {
		o.shown = append(o.shown, at-int64(i*step))
	}
}

// next returns when a picture is decoded that is shown at a time. What it returns always grows. An encoder
// that does not tell its lag shows it with the first pictures.
func (o *order) next(at int64) int64 {
	i, _ := slices.BinarySearch(o.shown, at)
	o.shown = slices.Insert(o.shown, i, at)
	o.lag = min(max(o.lag, len(o.shown)-1-i), MaxReorderDepth)
	if len(o.shown) > MaxReorderDepth+1 {
		o.shown = slices.Delete(o.shown, 0, 1)
	}
	o.last = max(o.shown[max(0, len(o.shown)-1-o.lag)], o.last+1)
	return o.last
}
