package frames

import "slices"

// MaxReorderDepth is the largest number of frames that can be reordered (H.264 §A.3.1, H.265 §A.4.2).
const MaxReorderDepth = 16

// A dtsEstimator derives DTS from PTS. RTP carries only PTS, and with B-frames the two differ. With a reorder depth of
// n, a frame's DTS is the (n+1)th largest PTS seen so far, so no look-ahead is needed.
type dtsEstimator struct {
	depth     int
	needed    [2]int  // the depth that this GOP and the one before it have needed
	recentPTS []int64 // the largest PTS values so far, in ascending order
	lastDTS   int64
}

// reset restarts at a frame with PTS at, as if earlier frames had arrived step ticks apart.
func (o *dtsEstimator) reset(at int64, depth, step int) {
	o.depth = max(o.depth, min(depth, MaxReorderDepth))
	o.recentPTS = o.recentPTS[:0]
	for i := o.depth; i > 0; i-- {
		o.recentPTS = append(o.recentPTS, at-int64(i*step))
	}
}

// startGOP lowers the reorder depth to what the SPS declares or the last two GOPs needed, whichever is more. One wrong
// timestamp would otherwise raise the depth permanently.
func (o *dtsEstimator) startGOP(declared int) {
	o.depth = min(o.depth, max(declared, o.needed[0], o.needed[1]))
	o.needed = [2]int{0, o.needed[0]}
}

// next returns the DTS of a frame with PTS at. The results strictly increase. If the SPS gives no reorder depth, it is
// learned from the first frames.
func (o *dtsEstimator) next(at int64) int64 {
	i, _ := slices.BinarySearch(o.recentPTS, at)
	o.recentPTS = slices.Insert(o.recentPTS, i, at)
	o.needed[0] = min(max(o.needed[0], len(o.recentPTS)-1-i), MaxReorderDepth)
	o.depth = max(o.depth, o.needed[0])
	if len(o.recentPTS) > MaxReorderDepth+1 {
		o.recentPTS = slices.Delete(o.recentPTS, 0, 1)
	}
	o.lastDTS = max(o.recentPTS[max(0, len(o.recentPTS)-1-o.depth)], o.lastDTS+1)
	return o.lastDTS
}
