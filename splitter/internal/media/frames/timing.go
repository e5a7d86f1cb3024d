package frames

import "weir/splitter/internal/media"

// frameTimes holds a video frame's PTS and DTS, and whether it follows a gap or lost frames.
type frameTimes struct {
	pts, dts int64
	afterGap bool // a timeline gap precedes it, as after a source outage
	resumes  bool // the frames before it may be missing, so its leading frames cannot be decoded
}

// videoTimingState is the state from which a VideoDepacketizer derives DTS, durations and gaps.
type videoTimingState struct {
	dts           dtsEstimator
	newest        frameTimes
	frameDuration int64 // in ticks
	lastStep      int64 // the last increase of the highest PTS
}

// stamp returns the times of the next frame in decoding order, which has RTP timestamp ts.
func (v *VideoDepacketizer) stamp(ts uint32, key bool) frameTimes {
	t, step := &v.timing, v.Unwrap(ts)-v.At
	at, contiguous := v.Advance(ts, v.Rate, v.longestStep(key))
	if v.clock != nil {
		if pts := v.clock(ts); !contiguous {
			at, v.At = pts, pts
		}
	}
	if !contiguous {
		t.dts.reset(at, v.params.ReorderDepth, v.Rate/25)
	} else if key {
		t.dts.startGOP(v.params.ReorderDepth)
	}
	if step > 0 && t.newest != (frameTimes{}) {
		t.lastStep = step
	}
	resumes := !contiguous || key && step > max(int64(v.Rate/2), 4*t.frameDuration)
	t.newest = frameTimes{at, t.dts.next(at), !contiguous, resumes}
	return t.newest
}

// longestStep returns the largest PTS difference between consecutive frames that does not count as a gap. It allows for
// a camera that falls to 1 fps at any time, and for a long step that repeats, which is a low frame rate. It also allows
// a non-keyframe's PTS to jump past the B-frames that follow it.
func (v *VideoDepacketizer) longestStep(key bool) int64 {
	t, second := &v.timing, int64(v.Rate)
	usual := 4 * t.lastStep
	if !key && t.dts.depth > 0 {
		usual = max(usual, 5*second)
	}
	return max(second*5/4, min(usual, 10*second), 4*t.frameDuration)
}

// setTimes sets the PTS and DTS of u from f. u's duration is the DTS difference to the following frame. If
// there is a gap between the two frames, u gets the previous frame's duration.
func (v *VideoDepacketizer) setTimes(u *media.Frame, f frameTimes) {
	t := &v.timing
	if !t.newest.afterGap || t.frameDuration == 0 {
		t.frameDuration = t.newest.dts - f.dts
	}
	u.PTS, u.DTS = media.Time(f.pts, v.Rate), media.Time(f.dts, v.Rate)
	u.Duration, u.IsAfterGap = media.Time(t.frameDuration, v.Rate), f.afterGap
}

// FrameDuration returns the duration of the last frame in ticks, or 0 before there is one.
func (v *VideoDepacketizer) FrameDuration() int64 { return v.timing.frameDuration }
