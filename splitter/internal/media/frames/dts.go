package frames

import (
	"slices"

	"weir/splitter/internal/media"
)

// A dtsEstimator derives DTS from PTS. RTP carries only PTS, and with B-frames the two differ. With a reorder depth of
// n, a frame's DTS is the (n+1)th largest PTS seen so far, so no look-ahead is needed.
type dtsEstimator struct {
	depth     int
	needed    [2]int  // the depth that this GOP and the one before it have needed
	recentPTS []int64 // the largest PTS values so far, in ascending order
	lastDTS   int64
}

// reset discards the earlier PTS values, at the start of the stream or after a gap. The next frame, which has the given
// PTS, needs depth earlier values for its DTS, so reset makes them up: one frame duration apart, ending just before it.
func (e *dtsEstimator) reset(pts int64, depth, frameDuration int) {
	e.depth = max(e.depth, min(depth, media.MaxReorderDepth))
	e.recentPTS = e.recentPTS[:0]
	for i := e.depth; i > 0; i-- {
		e.recentPTS = append(e.recentPTS, pts-int64(i*frameDuration))
	}
}

// startGOP lowers the reorder depth to what the SPS declares or the last two GOPs needed, whichever is more. One wrong
// timestamp would otherwise raise the depth permanently.
func (e *dtsEstimator) startGOP(declared int) {
	e.depth = min(e.depth, max(declared, e.needed[0], e.needed[1]))
	e.needed = [2]int{0, e.needed[0]}
}

// next takes the PTS of the next frame in decoding order, and returns its DTS, which is greater than the previous one.
// If more earlier frames have a later PTS than the reorder depth allows, next raises the depth. That is how it learns a
// depth that the SPS does not declare.
func (e *dtsEstimator) next(pts int64) int64 {
	i, _ := slices.BinarySearch(e.recentPTS, pts)
	e.recentPTS = slices.Insert(e.recentPTS, i, pts)
	e.needed[0] = min(max(e.needed[0], len(e.recentPTS)-1-i), media.MaxReorderDepth)
	e.depth = max(e.depth, e.needed[0])
	if len(e.recentPTS) > media.MaxReorderDepth+1 {
		e.recentPTS = slices.Delete(e.recentPTS, 0, 1)
	}
	e.lastDTS = max(e.recentPTS[max(0, len(e.recentPTS)-1-e.depth)], e.lastDTS+1)
	return e.lastDTS
}
