package mpegts

import (
	"cmp"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/frames"
)

// passthroughChunker cuts a flow that is already MPEG-TS into bursts, without changing its bytes.
type passthroughChunker struct {
	p        *Packager
	timeline frames.TimestampUnwrapper // of RTP timestamps, which are send times

	buf           []byte
	from, to      int64        // send times of the first and last packet in buf
	lastPAT       *PacketBurst // the newest published burst that starts with a PAT, or nil
	startsWithPAT bool         // buf starts with a PAT
	key           bool         // buf contains a keyframe
	lastKey       int64        // send time of the last keyframe
}

const (
	// maxBurst is the size in bytes at which a burst is published.
	maxBurst = 64 << 10
	// keylessTimeout is the time without a keyframe, in 90 kHz ticks, after which every PAT is a start point. Many
	// streams never signal random access, and some have no video.
	keylessTimeout = 3 * 90000
)

func (v *passthroughChunker) write(f *media.Frame) {
	at, _ := v.timeline.Advance(uint32(to90kHz(f.PTS)), 90000, 0)
	v.lastKey = cmp.Or(v.lastKey, at)
	p := f.Data[:len(f.Data)/packetSize*packetSize]
	for len(p) >= packetSize && rtp.MP2T.HasPAT(p) {
		n := 0
		for !rtp.MP2T.HasPAT(p[n:][:packetSize]) {
			n += packetSize
		}
		v.add(p[:n], at)
		v.flush()
		v.startsWithPAT = true
		v.add(p[n:][:packetSize], at)
		p = p[n+packetSize:]
	}
	v.add(p, at)
	if len(v.buf) > maxBurst {
		v.flush()
	}
}

func (v *passthroughChunker) add(p []byte, at int64) {
	if len(p) == 0 {
		return
	}
	if len(v.buf) == 0 {
		v.from = at
	}
	v.buf, v.to = append(v.buf, p...), at
	if rtp.MP2T.IsKey(p) {
		v.key, v.lastKey = true, at
	}
}

// flush publishes the buffered packets. If they contain a keyframe, the newest PAT becomes the start point.
func (v *passthroughChunker) flush() {
	if len(v.buf) == 0 {
		return
	}
	b := v.p.newBurst(append([]byte(nil), v.buf...), duration(v.from), max(duration(v.to-v.from), time.Millisecond))
	b.IsPassthrough = true
	if v.startsWithPAT {
		v.lastPAT = b
	} else if v.lastPAT != nil && b.offset-v.lastPAT.offset > backlog.MaxGOPBytes {
		v.lastPAT = nil // it keeps all later bursts alive
	}
	begins := (*PacketBurst)(nil)
	if v.key || v.startsWithPAT && v.to-v.lastKey > keylessTimeout {
		begins = v.lastPAT
	}
	v.p.publish(b, begins)
	v.buf, v.startsWithPAT, v.key = v.buf[:0], false, false
}
