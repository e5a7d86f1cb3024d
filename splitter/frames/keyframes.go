package frames

// keyframeTimeout is how many seconds must pass without a keyframe before a stream counts as having none. x264's intra
// refresh takes 250 frames.
const keyframeTimeout = 8

// A keyframeHistory decides which frames stand in for keyframes. Many broadcast encoders send no IDR frames, or only at
// scene changes. Most players can start at a substitute, but some browsers only at a keyframe, so a stream that has
// regular keyframes gets no substitutes.
type keyframeHistory struct {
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
func (h *keyframeHistory) classify(f *partialFrame, ts uint32, rate int) {
	if f.key || !h.started {
		h.started, h.lastTS, h.isOverdue = true, ts, false
	}
	if int(int32(ts-h.lastTS)) > keyframeTimeout*rate {
		h.isOverdue, h.wasOverdue = true, true
	}
	switch {
	case f.key:
		h.keys, h.isPromoted, h.inLeading = min(h.keys+1, 2), false, false
	case h.isSubstitute(f):
		f.key, h.isPromoted, h.promotedTS, h.inLeading = true, true, ts, true
	default:
		h.inLeading = h.inLeading && int32(ts-h.promotedTS) < 0
		f.isLeading = f.isLeading || h.inLeading
	}
}

// isSubstitute reports whether a frame stands in for a keyframe. An I-frame with a recovery point or parameter sets is
// meant as a start point. Any other may be a scene change, across which later frames refer.
func (h *keyframeHistory) isSubstitute(f *partialFrame) bool {
	if h.isOverdue {
		return f.isIntra || f.recoveryPoint
	}
	isMarked, isRegular := f.recoveryPoint || f.inBandSets > 0, h.keys > 1 && !h.wasOverdue
	return f.isIntra && (h.keys == 0 || isMarked && !isRegular)
}
