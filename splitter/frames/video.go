package frames

import (
	"slices"
	"sync/atomic"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
)

// An AccessUnit is one video frame. Its times are in ticks of its track, counted from TimelineStart.
type AccessUnit struct {
	Data []byte       // NAL units, each after its four-byte length
	Look *VideoParams // the pointer changes when the parameter sets do
	Key  bool         // a decoder can start here
	Away bool         // a timeline gap precedes it, as after a source outage

	Shown, Decoded int64
	Lasts          int64 // duration; before a gap, that of the previous frame
}

// A pendingFrame is a video frame that is being assembled, or that waits for the next frame to give it a duration.
type pendingFrame struct {
	nalAssembler
	frameTimes
	params    *VideoParams
	decodable bool // as far as is known
}

func newPendingFrame(codec rtp.Codec) *pendingFrame {
	return &pendingFrame{nalAssembler: nalAssembler{codec: codec, fragmentStart: -1}}
}

// clear empties f for the next frame.
func (f *pendingFrame) clear() {
	f.reset()
	f.decodable = false
}

// A VideoDepacketizer assembles the RTP packets of one video track into access units.
type VideoDepacketizer struct {
	Rate int  // ticks per second
	On   bool // a keyframe has arrived, so frames are being returned
	Line      // of the frames' PTS

	codec           rtp.Codec
	params          *VideoParams // nil until a keyframe arrives with valid parameter sets
	sets            [][]byte     // the latest parameter sets, from the SDP or in band
	timing          videoTiming
	unit            rtp.AccessUnitTracker
	lastSeq         uint16
	current         *pendingFrame
	previous        *pendingFrame
	hasPTS          bool // current has its timestamps
	output          AccessUnit
	inLeadingFrames bool // only the keyframe and its leading frames have followed the last gap

	lastKeyTS      uint32 // timestamp of the last keyframe, or of the first frame
	hasLastKeyTS   bool
	lacksKeyframes bool // no keyframe for keyframeTimeout

	encoding string
	err      atomic.Pointer[error]
}

// maxVideoRate is the highest RTP clock rate that is believed. Higher ones overflow tick conversions.
const maxVideoRate = 100_000_000

// NewVideoDepacketizer returns a depacketizer for an H.264 or H.265 track, and nil for any other.
func NewVideoDepacketizer(m *sdp.Media) *VideoDepacketizer {
	codec := rtp.CodecOf(m.Encoding)
	if m.Type != "video" || codec != rtp.H264 && codec != rtp.H265 {
		return nil
	}
	rate := m.ClockRate
	if rate <= 0 || rate > maxVideoRate {
		rate = 90000
	}
	return &VideoDepacketizer{
		Rate: rate, encoding: m.Encoding, codec: codec, sets: rtp.ParseParameterSets(m.Fmtp), current: newPendingFrame(codec),
		previous: newPendingFrame(codec),
	}
}

// Depacketize consumes an RTP packet. If the packet has the first slice of a frame, Depacketize returns the previous
// frame, whose duration is only now known. The result is valid until the next call.
func (v *VideoDepacketizer) Depacketize(pkt []byte) (done *AccessUnit) {
	payload := rtp.Payload(pkt)
	v.sets = v.codec.UpdateParameterSets(v.sets, payload)
	if v.unit.Observe(v.codec, pkt); v.unit.Begins {
		v.current.end()
		v.previous, v.current, v.hasPTS = v.current, v.previous, false
		v.current.clear()
	}
	v.current.add(payload, rtp.Seq(pkt) == v.lastSeq+1)
	v.lastSeq = rtp.Seq(pkt)
	if !v.hasPTS && v.current.hasSlice {
		v.hasPTS = true
		return v.startFrame(rtp.Timestamp(pkt))
	}
	return nil
}

// startFrame assigns PTS and DTS to the current frame, and returns the previous one if it is decodable.
func (v *VideoDepacketizer) startFrame(ts uint32) (done *AccessUnit) {
	v.promoteRecoveryPoint(ts)
	if v.current.key && (v.params == nil || !slices.EqualFunc(v.params.Sets, v.sets, slices.Equal[[]byte])) {
		v.updateParams()
	}
	if v.current.decodable = v.params != nil && (v.On || v.current.key); !v.current.decodable {
		return nil
	}
	v.current.params, v.current.frameTimes = v.params, v.stamp(ts, v.current.key)
	if v.previous.decodable {
		done = v.finish()
	}
	v.On = true
	v.inLeadingFrames = v.current.resumes || v.inLeadingFrames && (v.current.key || v.current.isLeading)
	v.current.decodable = !v.inLeadingFrames || !v.current.isLeading
	return done
}

// keyframeTimeout is how many seconds must pass without a keyframe before recovery points are used instead. Most
// players can start at either, but Chromium only at a keyframe, so keyframes are preferred. x264's intra refresh takes
// 250 frames.
const keyframeTimeout = 8

// promoteRecoveryPoint marks a recovery point as a keyframe if the stream has no real keyframes.
func (v *VideoDepacketizer) promoteRecoveryPoint(ts uint32) {
	switch {
	case v.current.key || !v.hasLastKeyTS:
		v.lastKeyTS, v.hasLastKeyTS, v.lacksKeyframes = ts, true, false
	case int(int32(ts-v.lastKeyTS)) > keyframeTimeout*v.Rate:
		v.lacksKeyframes = true
	}
	v.current.key = v.current.key || v.lacksKeyframes && v.current.recoveryPoint
}

// updateParams parses the current parameter sets. If they are invalid, the previous ones stay in use.
func (v *VideoDepacketizer) updateParams() {
	if l, err := ParseVideoParams(v.codec, v.sets); err == nil {
		v.params = l
	} else if v.params == nil {
		v.setErr(err)
	}
}

// finish returns the previous frame.
func (v *VideoDepacketizer) finish() *AccessUnit {
	f := v.previous
	v.err.Store(&noError)
	v.output = AccessUnit{Data: f.data, Look: f.params, Key: f.key}
	v.setTimes(&v.output, f.frameTimes)
	return &v.output
}

var noError error

func (v *VideoDepacketizer) setErr(reason error) { v.err.Store(&reason) }

// Err returns nil once Depacketize has returned a frame. Until then it says why there is none, and names the codec. It
// is safe for concurrent use.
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
