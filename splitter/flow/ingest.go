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
	if i >= len(f.tracks) || !usable(pkt) {
		f.lost++
		return
	}
	if !f.media[i].IsPlayable() {
		return // viewers were not told of it
	}
	t := f.tracks[i]
	if t.takes != nil && !t.takes[pkt[1]&0x7f] {
		return // viewers were told of no such thing
	}
	if t.replaced(pkt) {
		f.renew(i, now)
	}
	if len(pkt) > udp.MaxPayload {
		f.long.Store(true)
	}
	if !f.lead.gate.open && (f.lead.codec == rtp.Other || f.lead.gate.overdue(now)) {
		f.unlock(false, now)
	}
	if i == f.lead.track {
		f.takeLeading(pkt, now)
	} else if f.passes(t, rtp.Payload(pkt), now) {
		f.store(i, pkt, false, now)
	} else {
		return
	}
	f.maybeFlush(i, rtp.Marker(pkt), now)
}

// usable reports whether a packet can be passed on: over TCP its length has two bytes, and some say
// that they are padded, by nothing.
func usable(pkt []byte) bool {
	return len(pkt) <= 0xffff && rtp.Payload(pkt) != nil && (pkt[0]&0x20 == 0 || pkt[len(pkt)-1] != 0)
}

// store numbers a packet and puts it into the ring.
func (f *Flow) store(i int, pkt []byte, key bool, now time.Time) {
	at := f.ring.here()
	b := f.ring.append(uint8(2*i), len(pkt))
	copy(b, pkt)
	t := f.tracks[i]
	if t.types != nil {
		kind, _ := t.types.Lookup(b[1] & 0x7f)
		b[1] = b[1]&0x80 | kind
	}
	switch since := now.Sub(t.arrived); {
	case !t.begun:
		f.clock.begin(t, b, now)
	case since > long:
		t.breaks(rtp.Timestamp(b), f.clock.now(now))
	case t.jumps(rtp.Timestamp(b), since):
		t.goOn(b, since)
	}
	t.num.Apply(b)
	t.pace.Observe(rtp.Timestamp(b))
	t.late.note(now.Sub(t.Time(rtp.Timestamp(b))), now)
	t.arrived = now
	t.packets++
	t.octets += uint32(len(rtp.Payload(b)))
	f.bytes += uint64(len(b))
	if i == f.lead.track {
		f.follow(b, at, key, now)
	}
}

// passes reports whether a packet beside the leading track's is to go. Other pictures wait for their
// own first key frame; sound goes on before that of the leading ones, for those who have heard some
// already.
func (f *Flow) passes(t *track, payload []byte, now time.Time) bool {
	if t.codec != rtp.Other && !t.open {
		t.open = t.codec.IsKey(payload) || t.codec.HasParameterSets(payload) || f.lead.gate.overdue(now)
		if !t.open {
			return false
		}
	}
	return f.lead.gate.open || f.tracks[f.lead.track].num.Started()
}
