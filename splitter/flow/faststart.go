package flow

import (
	"encoding/binary"
	"sync/atomic"

	"weir/proxy/rtp"
)

// A squeeze is the start of the viewers who come between two publications: they get the last group of pictures at once,
// but are to stand at the live edge when they have seen it: the pictures before that
// have time stamps so close together that all of them are over in a few
// milliseconds. All other tracks begin at the edge, so that nothing is out of step.
//
// The relation is affine, so pictures that are decoded in another order than shown
// stay in theirs. A player whose first picture is a second old and has true time
// stamps is a second late for good.
type fastStart struct {
	end     int64  // bytes of the ring before the live edge
	track   int    // of the pictures
	lastPTS uint32 // time stamp of the newest picture before the live edge

	others []TrackStart // by track: the number that comes next behind the edge, but of the pictures

	isShared atomic.Bool // viewers begin with it
	cache    fastStartCache
}

// squash is how much closer together the time stamps of a squeeze are: a group of 2 s at
// 90 kHz is over in 8 ms, and at 200 pictures a second they are still apart.
const fastStartFactor = 256

// maxReorder is how long a picture may be shown before one that was decoded earlier, in
// ticks: ten seconds. More is a clock that was set back.
const maxReorder = 10 * 90000

// stamp is the time stamp that a picture gets.
func (q *fastStart) compress(ts uint32) uint32 {
	return q.lastPTS - uint32(int32(q.lastPTS-ts)/fastStartFactor)
}

// has reports whether a packet of a channel is sent in the squeeze.
func (q *fastStart) isVideo(channel uint8) bool { return int(channel) == 2*q.track }

// omits reports whether a packet at an offset of the ring is left out: other tracks begin at the live edge.
func (q *fastStart) omits(channel uint8, offset int64) bool {
	return !q.isVideo(channel) && offset < q.end
}

// over reports whether the squeeze is over with a packet that stands at an offset of the
// ring: that is the first of a picture that is shown behind all of the squeeze. Pictures
// behind the live edge that are shown before its newest one (B-frames) are squeezed like
// their neighbours, or they would be out of order.
func (q *fastStart) endsAt(offset int64, channel uint8, pkt []byte) bool {
	if offset < q.end || !q.isVideo(channel) || !rtp.Valid(pkt) {
		return false
	}
	d := int32(rtp.Timestamp(pkt) - q.lastPTS)
	return d > 0 || d < -maxReorder
}

// rewrite gives a packet its time stamp.
func (q *fastStart) rewrite(pkt []byte) {
	binary.BigEndian.PutUint32(pkt[4:], q.compress(rtp.Timestamp(pkt)))
}

// squeezed is the start of a viewer who starts at the last key frame; nil where there
// is none at hand, or squeezing does not do. mu is held.
func (f *Flow) currentFastStart() *fastStart {
	switch {
	case f.video.track < 0 || f.ring.key.Load() == nil:
		return nil
	case f.video.codec == rtp.MP2T: // its clock is inside the payload
		return nil
	case f.video.hasOthers: // the others would begin amid their groups of pictures
		return nil
	}
	if f.fastStart != nil {
		f.fastStart.isShared.Store(true)
		return f.fastStart
	}
	f.fastStart = &fastStart{end: f.ring.writePosition().offset(), track: f.video.track, lastPTS: f.video.frame.maxPTS}
	for i, t := range f.tracks {
		seq, _ := t.num.Last()
		f.fastStart.others = append(f.fastStart.others, TrackStart{Known: t.started && i != f.video.track, Seq: seq + 1})
	}
	return f.fastStart
}

// passMoment tells that whoever comes next begins elsewhere: it comes behind all that publishes, which alone says where new viewers
// begin. mu is held.
func (f *Flow) resetFastStart() {
	if f.fastStart != nil {
		f.fastStart.cache.close()
		f.fastStart = nil
	}
}
