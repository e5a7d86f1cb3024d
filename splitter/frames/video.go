package frames

import (
	"slices"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
)

// A Picture is an access unit with the times at which it is decoded and shown, in ticks of its track from Origin on.
type AccessUnit struct {
	Data []byte       // its units, each behind its length in four bytes
	Look *VideoParams // another one than before where the parameter sets have changed
	Key  bool         // a decoder can begin with it
	Away bool         // the source was away before it

	Shown, Decoded int64
	Lasts          int64 // until the next one is decoded, if that follows it
}

// A frame is a picture that is being gathered, or waits for the next one.
type pendingFrame struct {
	nalAssembler
	params    *VideoParams
	pts, dts  int64
	decodable bool // it can be decoded, as far as is known
	afterGap  bool // the source was away before it
}

func newPendingFrame(codec rtp.Codec) *pendingFrame {
	return &pendingFrame{nalAssembler: nalAssembler{codec: codec, fragmentStart: -1}}
}

// begin has it gather another picture.
func (f *pendingFrame) clear() {
	f.reset()
	f.decodable = false
}

// Pictures are the pictures of a track.
type VideoDepacketizer struct {
	Rate int  // ticks per second
	On   bool // a key frame has come: there are pictures from here on
	Line      // of when they are shown

	codec           rtp.Codec
	params          *VideoParams // nil: nothing can be decoded yet
	sets            [][]byte     // that a decoder has by now
	dts             dtsEstimator
	unit            rtp.AccessUnitTracker
	lastSeq         uint16 // of the last packet
	current         *pendingFrame
	previous        *pendingFrame
	hasPTS          bool  // it is known when now is shown
	frameDuration   int64 // how long a picture lasts
	output          AccessUnit
	inLeadingFrames bool // no picture has come yet that is decoded after the key frame and shown after it

	lastKeyTS      uint32 // time stamp of the last key frame, or of the first picture
	hasLastKeyTS   bool   // keyed is
	lacksKeyframes bool   // no key frame has come for long
}

// maxVideoRate is the highest RTP clock rate that is believed. Higher ones overflow tick conversions.
const maxVideoRate = 100_000_000

// PicturesOf is nil for a track without pictures, or with such as the package does not know.
func NewVideoDepacketizer(m *sdp.Media) *VideoDepacketizer {
	codec := rtp.CodecOf(m.Encoding)
	if m.Type != "video" || codec != rtp.H264 && codec != rtp.H265 {
		return nil
	}
	rate := m.ClockRate
	if rate <= 0 || rate > maxVideoRate {
		rate = 90000
	}
	return &VideoDepacketizer{Rate: rate, codec: codec, sets: rtp.ParseParameterSets(m.Fmtp), current: newPendingFrame(codec), previous: newPendingFrame(codec)}
}

// Take takes a packet. It returns the picture before if that is complete: only when the next one begins it is known how
// long it lasts. What it returns is good until the next call.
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

// begin says when the picture whose first packet has come is shown, and with that how long the one before lasts.
// What comes more than half a second later, and later than usual, does not follow: the source was away.
func (v *VideoDepacketizer) startFrame(ts uint32) (done *AccessUnit) {
	v.promoteRecoveryPoint(ts)
	if v.current.key && (v.params == nil || !slices.EqualFunc(v.params.Sets, v.sets, slices.Equal[[]byte])) {
		v.updateParams()
	}
	if v.current.decodable = v.params != nil && (v.On || v.current.key); !v.current.decodable {
		return nil
	}
	at, contiguous := v.Advance(ts, v.Rate, max(int64(v.Rate/2), 4*v.frameDuration))
	if !contiguous {
		v.dts.reset(at, v.params.reorderDepth, v.Rate/25)
	}
	v.current.params, v.current.pts, v.current.dts, v.current.afterGap = v.params, at, v.dts.next(at), !contiguous
	if v.previous.decodable {
		done = v.finish(contiguous)
	}
	v.On = true
	v.inLeadingFrames = !contiguous || v.inLeadingFrames && (v.current.key || v.current.isLeading)
	v.current.decodable = !v.inLeadingFrames || !v.current.isLeading
	return done
}

// rare is for how long no key frame has come when a recovery point does, in seconds. Most players begin with either, but Chromium with key
// frames only (Dec 2026): where there are some they are waited for. x264 refreshes the picture in 250 frames.
const keyframeTimeout = 8

// recover takes a recovery point for a key frame where none come.
func (v *VideoDepacketizer) promoteRecoveryPoint(ts uint32) {
	switch {
	case v.current.key || !v.hasLastKeyTS:
		v.lastKeyTS, v.hasLastKeyTS, v.lacksKeyframes = ts, true, false
	case int(int32(ts-v.lastKeyTS)) > keyframeTimeout*v.Rate:
		v.lacksKeyframes = true
	}
	v.current.key = v.current.key || v.lacksKeyframes && v.current.recoveryPoint
}

// renew reads the parameter sets that a key frame comes with. What cannot be read changes nothing.
func (v *VideoDepacketizer) updateParams() {
	if l, err := ParseVideoParams(v.codec, v.sets); err == nil {
		v.params = l
	}
}

// finish is the picture before, which lasts until the next one is decoded if that follows it.
func (v *VideoDepacketizer) finish(contiguous bool) *AccessUnit {
	f := v.previous
	if contiguous || v.frameDuration == 0 {
		v.frameDuration = v.current.dts - f.dts
	}
	v.output = AccessUnit{Data: f.data, Look: f.params, Key: f.key, Away: f.afterGap, Shown: f.pts, Decoded: f.dts, Lasts: v.frameDuration}
	return &v.output
}

// Usual is how long a picture lasts, 0 before that is known.
func (v *VideoDepacketizer) FrameDuration() int64 { return v.frameDuration }
