package flow

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
)

// A gopCatchUp gives a viewer a fast start: at the last keyframe, but without added latency. The cached GOP is sent
// with timestamps compressed into a few milliseconds before the live edge, and all other tracks start at the live edge
// to stay in sync. With true timestamps, a player whose first frame is a second old would stay a second behind.
//
// The mapping is monotonic, so B-frames keep their presentation order. All viewers that start between the same two
// publications share one gopCatchUp.
type gopCatchUp struct {
	end     int64  // ring offset of the live edge
	track   int    // index of the video track
	lastPTS uint32 // highest video timestamp before the live edge
	dense   denseRun

	others []TrackStart // next sequence number of each non-video track, by track index

	isShared atomic.Bool // more than one viewer uses it
	cache    catchUpPacketCache
}

// catchUpFactor is the timestamp compression of a fast start. A 2 s GOP plays in 8 ms, and at 90 kHz frames keep
// distinct timestamps up to 200 fps.
const catchUpFactor = 256

// maxReorder is how far, in 90 kHz ticks, a frame's timestamp may precede that of an earlier frame. A larger step back
// means that the source's clock was reset.
const maxReorder = 10 * 90000

// compress returns the compressed timestamp of a video frame.
func (c *gopCatchUp) compress(ts uint32) uint32 {
	return c.lastPTS - uint32(int32(c.lastPTS-ts)/catchUpFactor) - c.dense.after(ts)
}

// A denseRun is the start of a GOP that has arrived with compressed timestamps, after a failover or from another edge.
// Its frames keep their distances, because a second compression would give several of them one timestamp.
type denseRun struct{ start, length uint32 }

// maxDenseRun is the length of the longest cached GOP after compression, in 90 kHz ticks.
const maxDenseRun = uint32(maxGOPAge/time.Second) * 90000 / catchUpFactor

// extend is called for a timestamp that exceeds all earlier ones by step.
func (r *denseRun) extend(ts uint32, step int32) {
	if step < catchUpFactor && ts-r.start <= maxDenseRun {
		r.length = ts - r.start
	}
}

// after returns how much of the run follows a timestamp.
func (r *denseRun) after(ts uint32) uint32 {
	return r.length - min(uint32(max(int32(ts-r.start), 0)), r.length)
}

// isVideo reports whether an RTSP interleaved channel carries the RTP packets of the video track.
func (c *gopCatchUp) isVideo(channel uint8) bool { return int(channel) == 2*c.track }

// omits reports whether the packet at a ring buffer offset is left out when the cached GOP is sent to a new viewer.
// Only the video packets of the cached GOP are sent.
func (c *gopCatchUp) omits(channel uint8, offset int64) bool {
	return !c.isVideo(channel) && offset < c.end
}

// endsAt reports whether timestamp compression stops at pkt, the packet at the given ring buffer offset. It stops at
// the first video frame that is presented after all frames of the cached GOP. B-frames that arrive later but are
// presented earlier are still compressed, or they would be out of order.
func (c *gopCatchUp) endsAt(offset int64, channel uint8, pkt []byte) bool {
	if offset < c.end || !c.isVideo(channel) || !rtp.Valid(pkt) {
		return false
	}
	d := int32(rtp.Timestamp(pkt) - c.lastPTS)
	return d > 0 || d < -maxReorder
}

// rewrite compresses a packet's timestamp in place.
func (c *gopCatchUp) rewrite(pkt []byte) {
	binary.BigEndian.PutUint32(pkt[4:], c.compress(rtp.Timestamp(pkt)))
}

// currentCatchUp returns the state for sending the cached GOP with compressed timestamps to a viewer that starts now.
// It returns nil if there is no cached keyframe or the stream's timestamps cannot be compressed. f.mu must be held.
func (f *Flow) currentCatchUp() *gopCatchUp {
	switch {
	case f.video.track < 0 || f.ring.key.Load() == nil:
		return nil
	case f.video.codec == rtp.MP2T: // its timestamps are inside the payload
		return nil
	case f.video.hasOthers: // the other video tracks would start in mid-GOP
		return nil
	}
	if f.catchUp != nil {
		f.catchUp.isShared.Store(true)
		return f.catchUp
	}
	f.catchUp = &gopCatchUp{
		end: f.ring.writePosition().offset(), track: f.video.track,
		lastPTS: f.video.frame.maxPTS, dense: f.video.frame.dense,
	}
	for i, t := range f.tracks {
		seq, _ := t.num.Last()
		f.catchUp.others = append(f.catchUp.others,
			TrackStart{Known: t.started && i != f.video.track, Seq: seq + 1})
	}
	return f.catchUp
}

// resetCatchUp drops the gopCatchUp that new viewers share, so that the next viewer computes a new one. Call it
// whenever the cached keyframe changes or packets are published. f.mu must be held.
func (f *Flow) resetCatchUp() {
	if f.catchUp != nil {
		f.catchUp.cache.close()
		f.catchUp = nil
	}
}
