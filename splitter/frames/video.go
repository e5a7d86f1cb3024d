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
type frame struct {
	units
	look           *VideoParams
	shown, decoded int64
	good           bool // it can be decoded, as far as is known
	away           bool // the source was away before it
}

func newFrame(codec rtp.Codec) *frame { return &frame{units: units{codec: codec, open: -1}} }

// begin has it gather another picture.
func (f *frame) begin() {
	f.reset()
	f.good = false
}

// Pictures are the pictures of a track.
type VideoDepacketizer struct {
	Rate int  // ticks per second
	On   bool // a key frame has come: there are pictures from here on
	Line      // of when they are shown

	codec  rtp.Codec
	look   *VideoParams // nil: nothing can be decoded yet
	sets   [][]byte     // that a decoder has by now
	order  order
	unit   rtp.AccessUnitTracker
	number uint16 // of the last packet
	now    *frame
	before *frame
	timed  bool  // it is known when now is shown
	usual  int64 // how long a picture lasts
	done   AccessUnit
	fresh  bool // no picture has come yet that is decoded after the key frame and shown after it

	keyed uint32 // time stamp of the last key frame, or of the first picture
	known bool   // keyed is
	lacks bool   // no key frame has come for long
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
	return &VideoDepacketizer{Rate: rate, codec: codec, sets: rtp.ParseParameterSets(m.Fmtp), now: newFrame(codec), before: newFrame(codec)}
}

// Take takes a packet. It returns the picture before if that is complete: only when the next one begins it is known how
// long it lasts. What it returns is good until the next call.
func (v *VideoDepacketizer) Depacketize(pkt []byte) (done *AccessUnit) {
	payload := rtp.Payload(pkt)
	v.sets = v.codec.UpdateParameterSets(v.sets, payload)
	if v.unit.Observe(v.codec, pkt); v.unit.Begins {
		v.now.end()
		v.before, v.now, v.timed = v.now, v.before, false
		v.now.begin()
	}
	v.now.add(payload, rtp.Seq(pkt) == v.number+1)
	v.number = rtp.Seq(pkt)
	if !v.timed && v.now.drawn {
		v.timed = true
		return v.begin(rtp.Timestamp(pkt))
	}
	return nil
}

// begin says when the picture whose first packet has come is shown, and with that how long the one before lasts.
// What comes more than half a second later, and later than usual, does not follow: the source was away.
func (v *VideoDepacketizer) begin(ts uint32) (done *AccessUnit) {
	v.recover(ts)
	if v.now.key && (v.look == nil || !slices.EqualFunc(v.look.Sets, v.sets, slices.Equal[[]byte])) {
		v.renew()
	}
	if v.now.good = v.look != nil && (v.On || v.now.key); !v.now.good {
		return nil
	}
	at, follows := v.Advance(ts, v.Rate, max(int64(v.Rate/2), 4*v.usual))
	if !follows {
		v.order.begin(at, v.look.lag, v.Rate/25)
	}
	v.now.look, v.now.shown, v.now.decoded, v.now.away = v.look, at, v.order.next(at), !follows
	if v.before.good {
		done = v.finish(follows)
	}
	v.On = true
	v.fresh = !follows || v.fresh && (v.now.key || v.now.skips)
	v.now.good = !v.fresh || !v.now.skips
	return done
}

// rare is for how long no key frame has come when a recovery point does, in seconds. Most players begin with either, but Chromium with key
// frames only (Dec 2026): where there are some they are waited for. x264 refreshes the picture in 250 frames.
const rare = 8

// recover takes a recovery point for a key frame where none come.
func (v *VideoDepacketizer) recover(ts uint32) {
	switch {
	case v.now.key || !v.known:
		v.keyed, v.known, v.lacks = ts, true, false
	case int(int32(ts-v.keyed)) > rare*v.Rate:
		v.lacks = true
	}
	v.now.key = v.now.key || v.lacks && v.now.soon
}

// renew reads the parameter sets that a key frame comes with. What cannot be read changes nothing.
func (v *VideoDepacketizer) renew() {
	if l, err := ParseVideoParams(v.codec, v.sets); err == nil {
		v.look = l
	}
}

// finish is the picture before, which lasts until the next one is decoded if that follows it.
func (v *VideoDepacketizer) finish(follows bool) *AccessUnit {
	f := v.before
	if follows || v.usual == 0 {
		v.usual = v.now.decoded - f.decoded
	}
	v.done = AccessUnit{Data: f.data, Look: f.look, Key: f.key, Away: f.away, Shown: f.shown, Decoded: f.decoded, Lasts: v.usual}
	return &v.done
}

// Usual is how long a picture lasts, 0 before that is known.
func (v *VideoDepacketizer) FrameDuration() int64 { return v.usual }
