package frames

// frameTimes places a video frame on its track's timeline.
type frameTimes struct {
	pts, dts int64
	afterGap bool // a timeline gap precedes it, as after a source outage
	resumes  bool // the frames before it may be missing, so its leading frames cannot be decoded
}

// videoTiming is the state from which a VideoDepacketizer derives DTS, durations and gaps.
type videoTiming struct {
	dts           dtsEstimator
	newest        frameTimes
	frameDuration int64 // in ticks
}

// stamp returns the times of the next frame in decoding order, which has RTP timestamp ts. A step of more than half a
// second and more than four frame durations counts as a gap.
func (v *VideoDepacketizer) stamp(ts uint32, _ bool) frameTimes {
	t := &v.timing
	at, contiguous := v.Advance(ts, v.Rate, max(int64(v.Rate/2), 4*t.frameDuration))
	if !contiguous {
		t.dts.reset(at, v.params.reorderDepth, v.Rate/25)
	}
	t.newest = frameTimes{at, t.dts.next(at), !contiguous, !contiguous}
	return t.newest
}

// setTimes sets the times of the frame before the one that was stamped last. Its duration is the difference of their
// DTS, unless a gap separates them.
func (v *VideoDepacketizer) setTimes(u *AccessUnit, f frameTimes) {
	t := &v.timing
	if !t.newest.afterGap || t.frameDuration == 0 {
		t.frameDuration = t.newest.dts - f.dts
	}
	u.Away, u.Shown, u.Decoded, u.Lasts = f.afterGap, f.pts, f.dts, t.frameDuration
}

// FrameDuration returns the duration of the last frame in ticks, or 0 before there is one.
func (v *VideoDepacketizer) FrameDuration() int64 { return v.timing.frameDuration }
