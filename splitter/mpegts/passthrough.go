package mpegts

import (
	"time"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/backlog"
)

// verbatim passes on a transport stream as it came.
type verbatim struct {
	p     *Packager
	track int
	line  frames.Timeline // of when packets were sent

	b        []byte
	from, to int64  // when the first and the last packet of b were sent
	tables   *Burst // that begins with the newest tables; nil: there are none, or b does
	begins   bool   // b begins with tables
	key      bool   // b has a key frame
	keyed    int64  // when there was one last
}

const (
	// maxBurst is how long a burst gets.
	maxBurst = 64 << 10
	// keyless is how long a stream is without a key frame of which tables alone are a beginning: many never say where decoding
	// may begin, and some have no pictures.
	keyless = 3 * 90000
)

func (v *verbatim) take(pkt []byte, track int) {
	if track != v.track {
		return
	}
	at, _ := v.line.Advance(rtp.Timestamp(pkt), 90000, 0)
	if v.keyed == 0 {
		v.keyed = at
	}
	p := rtp.Payload(pkt)
	p = p[:len(p)/size*size]
	for len(p) >= size && rtp.MP2T.HasPAT(p) {
		n := 0
		for !rtp.MP2T.HasPAT(p[n:][:size]) {
			n += size
		}
		v.add(p[:n], at)
		v.flush()
		v.begins = true
		v.add(p[n:][:size], at)
		p = p[n+size:]
	}
	v.add(p, at)
	if len(v.b) > maxBurst {
		v.flush()
	}
}

func (v *verbatim) add(p []byte, at int64) {
	if len(p) == 0 {
		return
	}
	if len(v.b) == 0 {
		v.from = at
	}
	v.b, v.to = append(v.b, p...), at
	if rtp.MP2T.IsKey(p) {
		v.key, v.keyed = true, at
	}
}

// flush shows what has gathered. A key frame that begins in it makes the newest tables a place to begin.
func (v *verbatim) flush() {
	if len(v.b) == 0 {
		return
	}
	b := v.p.burst(append([]byte(nil), v.b...), duration(v.from), max(duration(v.to-v.from), time.Millisecond))
	if v.begins {
		v.tables = b
	} else if v.tables != nil && b.offset-v.tables.offset > backlog.MaxGOPBytes {
		v.tables = nil // it keeps all later bursts alive
	}
	begins := (*Burst)(nil)
	if v.key || v.begins && v.to-v.keyed > keyless {
		begins = v.tables
	}
	v.p.show(b, begins)
	v.b, v.begins, v.key = v.b[:0], false, false
}
