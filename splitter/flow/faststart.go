package flow

import (
	"encoding/binary"
	"sync/atomic"

	"weir/proxy/rtp"
)

// A gopCatchUp lets a new viewer start at the last keyframe and still have no added latency. The cached GOP is sent
// with timestamps compressed into a few milliseconds before the live edge, and all other tracks start at the live edge
// to stay in sync. With true timestamps, a player whose first frame is a second old would stay a second behind.
//
// The mapping is affine, so B-frames keep their presentation order. All viewers that start between the same two
// publications share one gopCatchUp.
type gopCatchUp struct {
	end     int64  // ring offset of the live edge
	track   int    // index of the video track
	lastPTS uint32 // highest video timestamp before the live edge

	others []TrackStart // next sequence number of each non-video track, by track index

	isShared atomic.Bool // more than one viewer uses it
	cache    catchUpPacketCache
}

// fastStartFactor is the timestamp compression of a fast start. A 2 s GOP plays in 8 ms, and at 90 kHz frames keep
// distinct timestamps up to 200 fps.
const fastStartFactor = 256

// maxReorder is how far, in 90 kHz ticks, a frame's timestamp may precede that of an earlier frame. A larger step back
// means that the source's clock was reset.
const maxReorder = 10 * 90000

// compress returns the compressed timestamp of a video frame.
func (q *gopCatchUp) compress(ts uint32) uint32 {
	return q.lastPTS - uint32(int32(q.lastPTS-ts)/fastStartFactor)
}

// isVideo reports whether an RTSP interleaved channel carries the RTP packets of the video track.
func (q *gopCatchUp) isVideo(channel uint8) bool { return int(channel) == 2*q.track }

// omits reports whether the packet at a ring buffer offset is left out when the cached GOP is sent to a new viewer.
// Only the video packets of the cached GOP are sent.
func (q *gopCatchUp) omits(channel uint8, offset int64) bool {
	return !q.isVideo(channel) && offset < q.end
}

// endsAt reports whether timestamp compression stops at pkt, the packet at the given ring buffer offset. It stops at
// the first video frame that is presented after all frames of the cached GOP. B-frames that arrive later but are
// presented earlier are still compressed, or they would be out of order.
func (q *gopCatchUp) endsAt(offset int64, channel uint8, pkt []byte) bool {
	if offset < q.end || !q.isVideo(channel) || !rtp.Valid(pkt) {
		return false
	}
	d := int32(rtp.Timestamp(pkt) - q.lastPTS)
	return d > 0 || d < -maxReorder
}

// rewrite compresses a packet's timestamp in place.
func (q *gopCatchUp) rewrite(pkt []byte) {
	binary.BigEndian.PutUint32(pkt[4:], q.compress(rtp.Timestamp(pkt)))
}

// currentFastStart returns the state for sending the cached GOP with compressed timestamps to a viewer that starts now.
// It returns nil if there is no cached keyframe or the stream's timestamps cannot be compressed. f.mu must be held.
func (f *Flow) currentFastStart() *gopCatchUp {
	switch {
	case f.video.track < 0 || f.ring.key.Load() == nil:
		return nil
	case f.video.codec == rtp.MP2T: // its timestamps are inside the payload
		return nil
	case f.video.hasOthers: // the other video tracks would start in mid-GOP
		return nil
	}
	if f.fastStart != nil {
		f.fastStart.isShared.Store(true)
		return f.fastStart
	}
	f.fastStart = &gopCatchUp{end: f.ring.writePosition().offset(), track: f.video.track, lastPTS: f.video.frame.maxPTS}
	for i, t := range f.tracks {
		seq, _ := t.num.Last()
		f.fastStart.others = append(f.fastStart.others,
			TrackStart{Known: t.started && i != f.video.track, Seq: seq + 1})
	}
	return f.fastStart
}

// resetFastStart drops the gopCatchUp that new viewers share, so that the next viewer computes a new one. Call it
// whenever the cached keyframe changes or packets are published. f.mu must be held.
func (f *Flow) resetFastStart() {
	if f.fastStart != nil {
		f.fastStart.cache.close()
		f.fastStart = nil
	}
}
