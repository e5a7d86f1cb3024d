package frames

import (
	"slices"
	"sync/atomic"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A timestampedFrame is a decodable video frame with its PTS and DTS. It is held until the next frame arrives, which
// determines its duration.
type timestampedFrame struct {
	frameTimes
	params     *media.VideoParams // nil if there is no frame
	key        bool
	lacksStart bool // a keyframe whose first slice is not at the start of the picture
	isRefresh  bool // see media.Frame.IsIntraRefresh
	isEarly    bool // takeEarly has returned it
}

func (t *timestampedFrame) frame(data []byte) media.Frame {
	return media.Frame{Data: data, Video: t.params, IsKey: t.key, IsIntraRefresh: t.isRefresh}
}

// A VideoDepacketizer assembles the RTP packets of one video track into frames. It returns only frames that are
// complete and decodable: after packet loss it drops all up to the next keyframe, because browsers and hardware
// decoders stop at an error that ffmpeg would conceal.
type VideoDepacketizer struct {
	Rate               int  // ticks per second
	On                 bool // a keyframe has arrived, so frames are being returned
	TimestampUnwrapper      // of the frames' PTS

	encoding string
	clock    func(ts uint32) int64 // optional: the PTS on the stream's timeline, in ticks
	params   *media.VideoParams    // nil until a keyframe arrives with valid parameter sets
	timing   videoTimingState
	err      atomic.Pointer[error] // nil before the first frame or error

	hasBadSets bool // the last keyframe's parameter sets cannot be parsed

	unit     rtp.AccessUnitTracker
	sequence sequenceTracker
	marker   markerBitTracker
	rhythm   frameLossDetector

	current   videoFrameAssembler
	currentTS uint32
	isJudged  bool             // admit has seen current
	admitted  timestampedFrame // current, if admit has accepted it
	held      timestampedFrame // the frame before it
	heldData  []byte
	output    media.Frame
	wasEarly  bool // takeEarly has returned output before

	needsKeyframe   bool // a frame has been lost since the last one
	hasHole         bool // a frame was dropped after the one before it had been returned
	inLeadingFrames bool // only the keyframe and its leading frames have followed the last gap

	keys keyframeFallbackDetector
}

// NewVideoDepacketizer returns a depacketizer for an H.264, H.265, AV1 or VP9 track, and nil for any other.
func NewVideoDepacketizer(m *sdp.Media) *VideoDepacketizer {
	if t := media.TrackOf(m, 0); t.Codec != media.MPEG2Video {
		return newVideoDepacketizer(&t)
	}
	return nil
}

// newVideoDepacketizer also takes MPEG-1 and MPEG-2 video, whose frames are the raw elementary stream.
func newVideoDepacketizer(t *media.Track) *VideoDepacketizer {
	if t.Kind != media.Video || !media.Is(media.H264, media.H265, media.AV1, media.VP9, media.MPEG2Video)(t) {
		return nil
	}
	c := t.Codec.RTP()
	v := &VideoDepacketizer{Rate: t.ClockRate, encoding: string(t.Codec), current: videoFrameAssembler{codec: c}}
	if c == rtp.H264 || c == rtp.H265 {
		v.current.sets = rtp.ParseParameterSets(t.Config)
	}
	return v
}

// Push consumes an RTP packet. If the packet completes a frame, Push returns the previous frame, whose duration is only
// now known. Without reliable marker bits it does so after the first slice. The result is valid until the next call.
func (v *VideoDepacketizer) Push(pkt []byte) (done *media.Frame) {
	f := &v.current
	afterLoss, isStale := v.sequence.observe(pkt)
	if isStale {
		return nil
	}
	if v.unit.Observe(f.codec, pkt); v.unit.Begins {
		done = v.endFrame(afterLoss)
	}
	if afterLoss {
		f.lose()
	}
	if f.slices == 0 {
		v.currentTS = rtp.Timestamp(pkt)
	}
	f.add(pkt)
	v.marker.observe(pkt, f.slices)
	if done == nil && !v.isJudged && f.slices > 0 && (v.marker.markedAt > 0 || !v.marker.isReliable) {
		return v.admit()
	}
	return done
}

// endFrame finishes the video frame being assembled and starts the next. An intact frame is held until its duration is
// known. The result is the previously held frame, if that is now complete and has not been returned yet.
func (v *VideoDepacketizer) endFrame(beforeLoss bool) (done *media.Frame) {
	f := &v.current
	if f.inFragment && !beforeLoss && v.marker.lastMarker && (f.codec == rtp.H264 || f.codec == rtp.H265) {
		f.endNAL() // the source does not set the end bit of fragments
		v.marker.markedAt = f.slices
	}
	if v.marker.endFrame(&f.partialFrame, beforeLoss) || f.inFragment {
		f.lose()
	}
	if f.slices > 0 && !v.isJudged {
		done = v.admit()
	}
	if f.damaged {
		v.needsKeyframe, v.hasHole = true, v.hasHole || v.admitted.params != nil
		if v.err.Load() == nil {
			v.setErr(codec.ErrPacketLoss)
		}
	} else if v.admitted.params != nil {
		if f.codec == rtp.VP9 && f.slices > 1 {
			f.appendSuperframeIndex()
		}
		v.held, v.heldData, f.data = v.admitted, f.data, v.heldData
	}
	if done != nil {
		f.data = nil // it may be the buffer of done
	}
	afterLoss := f.afterLoss && f.slices == 0
	f.reset()
	f.afterLoss, v.isJudged, v.admitted = afterLoss, false, timestampedFrame{}
	return done
}

// admit assigns PTS and DTS to the current frame, and returns the previous frame, whose duration is now known. It
// returns nil if the current frame is not decodable or no previous frame is held.
func (v *VideoDepacketizer) admit() (done *media.Frame) {
	f := &v.current
	v.isJudged = true
	if !v.isDecodable() {
		return nil
	}
	times := v.stamp(v.currentTS, f.key)
	times.afterGap = times.afterGap || v.hasHole
	lacksStart := f.key && !f.hasStart && !v.held.key
	if v.held.params != nil {
		v.output, v.wasEarly = v.held.frame(v.heldData), v.held.isEarly
		v.setTimes(&v.output, v.held.frameTimes)
		v.held, done = timestampedFrame{}, &v.output
		if !v.hasBadSets && v.err.Load() != &noError {
			v.err.Store(&noError)
		}
	}
	// A keyframe that follows dropped leading frames ends them too, because a GOP may have no trailing frames.
	v.inLeadingFrames = times.resumes || v.needsKeyframe || v.inLeadingFrames && (f.isLeading || f.key && done != nil)
	v.On, v.needsKeyframe, v.hasHole = true, false, false
	if !v.inLeadingFrames || !f.isLeading {
		isRefresh := f.key && v.keys.isPromoted && !f.isIntra
		v.admitted = timestampedFrame{times, v.params, f.key, lacksStart, isRefresh, false}
	}
	return done
}

// takeEarly returns the current frame, without its duration, if a reliable marker bit has just ended it. Push returns
// it too, later. The result is valid until the next Push.
func (v *VideoDepacketizer) takeEarly() (done media.Frame, ok bool) {
	f, t := &v.current, &v.admitted
	hasEnded := v.marker.isReliable && v.marker.markedAt == f.slices && !f.inFragment
	isPending := t.params != nil && !t.isEarly
	if !hasEnded || !isPending || f.damaged || t.lacksStart {
		return done, false
	}
	t.isEarly, done = true, t.frame(f.data)
	done.PTS, done.DTS, done.IsAfterGap = media.Time(t.pts, v.Rate), media.Time(t.dts, v.Rate), t.afterGap
	return done, true
}

// last returns the current frame with the duration of the previous one, if a marker bit has ended it.
func (v *VideoDepacketizer) last() (done media.Frame, ok bool) {
	f, t := &v.current, &v.admitted
	isComplete := v.marker.markedAt == f.slices && !f.inFragment && !f.damaged
	if !isComplete || t.params == nil || v.FrameDuration() == 0 {
		return done, false
	}
	done = t.frame(f.data)
	done.PTS, done.DTS, done.IsAfterGap = media.Time(t.pts, v.Rate), media.Time(t.dts, v.Rate), t.afterGap
	done.Duration, done.IsLast = media.Time(v.FrameDuration(), v.Rate), true
	return done, true
}

// isDecodable reports whether the current frame, its parameter sets and the frames that it refers to have arrived.
func (v *VideoDepacketizer) isDecodable() bool {
	f := &v.current
	v.keys.classify(&f.partialFrame, v.currentTS, v.Rate)
	hasNewSets := f.key && (v.params == nil || !slices.EqualFunc(v.params.Sets, f.sets, slices.Equal[[]byte]))
	if isNext := v.rhythm.observe(v.currentTS); f.afterLoss {
		v.needsKeyframe = v.needsKeyframe || !isNext
		// After a loss, a keyframe with changed parameter sets must carry all of them, because a lost set may have
		// changed too.
		f.damaged = f.damaged || v.On && !f.hasStart || hasNewSets && v.params != nil && f.inBandSets < len(f.sets)
	}
	// A new source connection may begin in the middle of a keyframe, without a gap in sequence numbers. Drop the
	// previous keyframe if it lacks its first macroblock and this frame has one. The second condition is needed because
	// some sources never begin a frame at the first macroblock.
	if v.held.lacksStart && f.hasStart {
		v.held, v.needsKeyframe, v.hasHole = timestampedFrame{}, true, true
	}
	if f.damaged {
		return false
	}
	if f.key {
		v.hasBadSets = hasNewSets && !v.updateParams()
	}
	return v.params != nil && (f.key || v.On && !v.needsKeyframe)
}

// agreesWith reports whether v and o, which have consumed the same last packet, will return the same next frames.
func (v *VideoDepacketizer) agreesWith(o *VideoDepacketizer) bool {
	hasSameTimes := v.timing.newest == o.timing.newest && v.held.frameTimes == o.held.frameTimes
	hasSameLosses := v.needsKeyframe == o.needsKeyframe && v.inLeadingFrames == o.inLeadingFrames
	hasSameEarly := v.held.isEarly == o.held.isEarly && v.admitted.isEarly == o.admitted.isEarly
	return hasSameTimes && hasSameLosses && hasSameEarly && v.params.Equal(o.params)
}

// updateParams parses the current parameter sets. If they are invalid, the previous ones stay in use.
func (v *VideoDepacketizer) updateParams() (ok bool) {
	params, err := media.ParseVideoParams(v.current.codec, v.current.sets)
	if err != nil {
		v.setErr(err)
		return false
	}
	v.params = params
	return true
}

// noError is a nil error. VideoDepacketizer.err points to it once Push has returned a frame.
var noError error

func (v *VideoDepacketizer) setErr(reason error) { v.err.Store(&reason) }

// Err says why Push has not returned a frame yet, and names the codec. After the first frame it returns nil,
// except while the stream's parameter sets cannot be parsed and frames carry the previous ones. It is safe for
// concurrent use.
func (v *VideoDepacketizer) Err() error {
	reason := codec.ErrNoKeyframe
	if p := v.err.Load(); p != nil {
		reason = *p
	}
	if reason == nil {
		return nil
	}
	return codec.NewTrackError("video", v.encoding, reason)
}
