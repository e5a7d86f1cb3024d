package splitter

import (
	"bytes"
	"encoding/binary"
	"net"
	"strings"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/udp"
)

// leadTime is for how long a new viewer of a group is sent everything besides: until the switches between have heard
// that they are in it. What comes twice players drop.
const leadTime = time.Second

// lead sends a viewer of a group the start burst, and what follows until they hear the group, to the group's ports at
// their own address (as RFC 6285 does). It comes from where the group comes from: players drop what has another source.
func (u *udpTarget) lead(s *session, reports [][]byte, stop chan struct{}) {
	if !s.hearsLead() || !s.feed.cast.leads() {
		u.rest()
		return
	}
	b := s.feed.cast.batch()
	if b == nil { // they have left meanwhile
		u.rest()
		return
	}
	u.report(b, reports)
	tick := time.NewTicker(PaceInterval)
	defer tick.Stop()
	for began := time.Now(); ; {
		caughtUp, stopped := u.leadOnce(b, stop)
		if stopped {
			return
		}
		if caughtUp && time.Since(began) > leadTime {
			u.rest()
			return
		}
		select {
		case <-stop:
		case <-tick.C:
		}
	}
}

func (u *udpTarget) leadOnce(b *Batch, stop chan struct{}) (caughtUp, stopped bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.stop != stop {
		return false, true
	}
	defer b.Send()
	return u.some(b, PacePackets), false
}

// hearsLead reports whether the viewer's player takes what is not sent to the group. ffmpeg does not: it binds to the
// group's address.
func (s *session) hearsLead() bool { return !strings.HasPrefix(s.conn.Viewer.UserAgent, "Lavf") }

// Heralds are two packets without a payload before the first one of each track, by where that goes. GStreamer trusts an SSRC when two
// packets have come in a row, and drops what comes out of turn before. It may have heard the group already, and waited for two seconds
// then for the first packet, which it had dropped.
type heralds map[*net.UDPAddr]bool

// before is told of each packet that is about to be added to a lane.
func (h heralds) before(pkt []byte, to *net.UDPAddr, in *udp.Batch) {
	if h[to] {
		return
	}
	h[to] = true
	const size = 4 // of the padding, which is all there is (RFC 3550 §5.1)
	for back := uint16(2); back > 0; back-- {
		b := append(bytes.Clone(pkt[:rtp.HeaderLen]), 0, 0, 0, size)
		b[0], b[1] = 0xa0, b[1]&0x7f
		binary.BigEndian.PutUint16(b[2:], rtp.Seq(pkt)-back)
		in.Add(b, to)
	}
}
