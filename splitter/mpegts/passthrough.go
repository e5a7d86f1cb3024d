package mpegts

import (
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/backlog"
)

// verbatim passes on a transport stream as it came.
type passthrough struct {
	p        *Packager
	track    int
	timeline frames.Timeline // of when packets were sent

	buf           []byte
	from, to      int64  // when the first and the last packet of b were sent
	lastPAT       *Burst // that begins with the newest tables; nil: there are none, or b does
	startsWithPAT bool   // b begins with tables
	key           bool   // b has a key frame
	lastKey       int64  // when there was one last
}

const (
	// maxBurst is how long a burst gets.
	maxBurst = 64 << 10
	// keyless is how long a stream is without a key frame of which tables alone are a beginning: many never say where decoding
	// may begin, and some have no pictures.
	keylessTimeout = 3 * 90000
)

func (v *passthrough) consume(pkt []byte, track int) {
	if track != v.track {
		return
	}
	at, _ := v.timeline.Advance(rtp.Timestamp(pkt), 90000, 0)
	if v.lastKey == 0 {
		v.lastKey = at
	}
	p := rtp.Payload(pkt)
	p = p[:len(p)/packetSize*packetSize]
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

func (v *passthrough) add(p []byte, at int64) {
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

// flush shows what has gathered. A key frame that begins in it makes the newest tables a place to begin.
func (v *passthrough) flush() {
	if len(v.buf) == 0 {
		return
	}
	b := v.p.newBurst(append([]byte(nil), v.buf...), duration(v.from), max(duration(v.to-v.from), time.Millisecond))
	if v.startsWithPAT {
		v.lastPAT = b
	} else if v.lastPAT != nil && b.offset-v.lastPAT.offset > backlog.MaxGOPBytes {
		v.lastPAT = nil // it keeps all later bursts alive
	}
	begins := (*Burst)(nil)
	if v.key || v.startsWithPAT && v.to-v.lastKey > keylessTimeout {
		begins = v.lastPAT
	}
	v.p.publish(b, begins)
	v.buf, v.startsWithPAT, v.key = v.buf[:0], false, false
}
