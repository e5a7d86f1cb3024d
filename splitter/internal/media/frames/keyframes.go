package frames

// keyframeTimeout is how many seconds must pass without a keyframe before a stream counts as having none. x264's intra
// refresh takes 250 frames.
const keyframeTimeout = 8

// A keyframeFallbackDetector decides which frames stand in for keyframes. Many broadcast encoders send no IDR frames,
// or only at scene changes. Most players can start at a substitute, but some browsers only at a keyframe, so a stream
// that has regular keyframes gets no substitutes.
type keyframeFallbackDetector struct {
	started bool
	lastTS  uint32 // of the last keyframe, or of the first frame
	keys    int    // keyframes so far, up to 2

	isOverdue  bool // keyframeTimeout has passed since lastTS
	wasOverdue bool // that has ever happened

	isPromoted bool   // the last frame with the key flag is a substitute
	promotedTS uint32 // its timestamp
	inLeading  bool   // all frames since then are shown before it
}

// classify sets the key flag of a frame that stands in for a keyframe, and marks the leading frames of such a frame.
func (d *keyframeFallbackDetector) classify(f *partialFrame, ts uint32, rate int) {
	if f.key || !d.started {
		d.started, d.lastTS, d.isOverdue = true, ts, false
	}
	if int(int32(ts-d.lastTS)) > keyframeTimeout*rate {
		d.isOverdue, d.wasOverdue = true, true
	}
	switch {
	case f.key:
		d.keys, d.isPromoted, d.inLeading = min(d.keys+1, 2), false, false
	case d.isSubstitute(f):
		f.key, d.isPromoted, d.promotedTS, d.inLeading = true, true, ts, true
	default:
		d.inLeading = d.inLeading && int32(ts-d.promotedTS) < 0
		f.isLeading = f.isLeading || d.inLeading
	}
}

// isSubstitute reports whether a frame stands in for a keyframe. An I-frame with a recovery point or parameter sets is
// meant as a start point. Any other may be a scene change, across which later frames refer.
func (d *keyframeFallbackDetector) isSubstitute(f *partialFrame) bool {
	if d.isOverdue {
		return f.isIntra || f.recoveryPoint
	}
	isMarked, isRegular := f.recoveryPoint || f.inBandSets > 0, d.keys > 1 && !d.wasOverdue
	return f.isIntra && (d.keys == 0 || isMarked && !isRegular)
}
