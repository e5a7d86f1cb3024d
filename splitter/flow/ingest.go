package flow

import (
	"time"

	"weir/proxy/rtp"
	"weir/proxy/udp"
)

// Packet takes one RTP packet of a track. pkt is not kept.
func (f *Flow) Packet(i int, pkt []byte, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if i >= len(f.tracks) || !isForwardable(pkt) {
		f.dropped++
		return
	}
	if !f.media[i].IsPlayable() {
		return // viewers were not told of it
	}
	t := f.tracks[i]
	if t.accepted != nil && !t.accepted[pkt[1]&0x7f] {
		return // viewers were told of no such thing
	}
	if t.detectNewEncoder(pkt) {
		f.restartTrack(i, now)
	}
	if len(pkt) > udp.MaxPayload {
		f.largePackets.Store(true)
	}
	if !f.video.gate.open && (f.video.codec == rtp.Other || f.video.gate.hasTimedOut(now)) {
		f.openGate(false, now)
	}
	if i == f.video.track {
		f.ingestVideo(pkt, now)
	} else if f.admits(t, rtp.Payload(pkt), now) {
		f.store(i, pkt, false, now)
	} else {
		return
	}
	f.maybeFlush(i, rtp.Marker(pkt), now)
}

// usable reports whether a packet can be passed on: over TCP its length has two bytes, and some say
// that they are padded, by nothing.
func isForwardable(pkt []byte) bool {
	return len(pkt) <= 0xffff && rtp.Payload(pkt) != nil && (pkt[0]&0x20 == 0 || pkt[len(pkt)-1] != 0)
}

// store numbers a packet and puts it into the ring.
func (f *Flow) store(i int, pkt []byte, key bool, now time.Time) {
	at := f.ring.writePosition()
	b := f.ring.append(uint8(2*i), len(pkt))
	copy(b, pkt)
	t := f.tracks[i]
	if t.types != nil {
		kind, _ := t.types.Lookup(b[1] & 0x7f)
		b[1] = b[1]&0x80 | kind
	}
	switch since := now.Sub(t.arrived); {
	case !t.started:
		f.clock.startTrack(t, b, now)
	case since > longSilence:
		t.reanchor(rtp.Timestamp(b), f.clock.now(now))
	case t.isClockJump(rtp.Timestamp(b), since):
		t.bridgeJump(b, since)
	}
	t.num.Apply(b)
	t.pace.Observe(rtp.Timestamp(b))
	t.delay.note(now.Sub(t.Time(rtp.Timestamp(b))), now)
	t.arrived = now
	t.packets++
	t.octets += uint32(len(rtp.Payload(b)))
	f.bytes += uint64(len(b))
	if i == f.video.track {
		f.trackFrame(b, at, key, now)
	}
}

// passes reports whether a packet beside the leading track's is to go. Other pictures wait for their
// own first key frame; sound goes on before that of the leading ones, for those who have heard some
// already.
func (f *Flow) admits(t *track, payload []byte, now time.Time) bool {
	if t.codec != rtp.Other && !t.open {
		t.open = t.codec.IsKey(payload) || t.codec.HasParameterSets(payload) || f.video.gate.hasTimedOut(now)
		if !t.open {
			return false
		}
	}
	return f.video.gate.open || f.tracks[f.video.track].num.Started()
}
