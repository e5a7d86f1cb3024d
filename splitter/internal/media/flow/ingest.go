package flow

import (
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/sys/udp"
)

// Packet ingests one RTP packet of a track of the current source. It does not retain pkt.
func (f *Flow) Packet(track int, pkt []byte, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := f.trackOf(track)
	if i < 0 || !isForwardable(pkt) {
		f.dropped++
		return
	}
	t := f.tracks[i]
	if i == f.video.track {
		f.sequence.Observe(pkt)
	}
	if t.omitted.has(pkt[1] & 0x7f) {
		return
	}
	if t.isSparse {
		f.ingestSparse(i, pkt, now)
		return
	}
	if len(pkt) > udp.MaxPayload {
		f.largePackets.Store(true)
	}
	if i == f.video.track && t.continuesFrame(pkt, now) && continuesSlice(f.video.codec, rtp.Payload(pkt)) {
		f.storeFragment(i, pkt, now)
		return
	}
	if t.detectNewEncoder(pkt) {
		f.restartTrack(i, now)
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
	f.releaseSparse(now)
	f.maybeFlush(i, rtp.Marker(pkt), now)
}

// isForwardable reports whether a packet is valid RTP that fits the 16-bit length of an interleaved frame. It also
// rejects packets that have the padding bit set with a padding length of zero, which some sources send.
func isForwardable(pkt []byte) bool {
	return len(pkt) <= 0xffff && rtp.Payload(pkt) != nil && (pkt[0]&0x20 == 0 || pkt[len(pkt)-1] != 0)
}

// store copies a packet into the ring and rewrites its payload type, SSRC, sequence number and timestamp.
func (f *Flow) store(i int, pkt []byte, key bool, now time.Time) {
	t := f.tracks[i]
	since := now.Sub(t.arrived)
	isFirst := !t.started || since > longSilence
	if isFirst {
		f.startTrack(t, pkt, now)
	}
	at := f.ring.writePosition()
	b := f.append(uint8(2*i), pkt)
	if !isFirst && t.isClockJump(rtp.Timestamp(b), since) {
		t.bridgeJump(b, since)
	}
	f.accept(t, b, now)
	t.pace.Observe(rtp.Timestamp(b))
	codec := t.codec
	if i == f.video.track {
		codec = f.video.codec
	}
	shift := t.normalize(pkt, rtp.Timestamp(b), codec, now)
	f.setShift(shift)
	f.clock.timeline.advance(t, rtp.Timestamp(b)+shift)
	startsGOP := i == f.video.track && f.trackFrame(b, at, key, now)
	f.forward(i, b, startsGOP, now)
}

// storeFragment stores the next fragment of a slice, which most packets are. The first one has settled the frame's
// timing, and whether it is a keyframe.
func (f *Flow) storeFragment(i int, pkt []byte, now time.Time) {
	t, b := f.tracks[i], f.append(uint8(2*i), pkt)
	t.lastInput.seq++
	t.seq++
	f.accept(t, b, now)
	f.setShift(t.out - rtp.Timestamp(b))
	for _, w := range f.forwarders {
		w.pass(uint8(2*i), b, now)
	}
	f.maybeFlush(i, rtp.Marker(pkt), now)
}

// accept rewrites the header of the flow's copy of a packet, and counts it.
func (f *Flow) accept(t *rtpTrackState, b []byte, now time.Time) {
	if t.types != nil {
		kind, _ := t.types.Lookup(b[1] & 0x7f)
		b[1] = b[1]&0x80 | kind
	}
	t.num.Apply(b)
	t.arrived = now
	t.packets++
	t.octets += uint32(len(rtp.Payload(b)))
	f.packets++
	f.bytes += uint64(len(b))
}

// append returns a copy of a packet, which is in the ring unless the flow shares its GOP.
func (f *Flow) append(channel uint8, pkt []byte) []byte {
	if f.sharing != nil {
		f.scratch = append(f.scratch[:0], pkt...)
		return f.scratch
	}
	b := f.ring.append(channel, len(pkt))
	copy(b, pkt)
	return b
}

// setShift is packetRing.setShift for the last result of append.
func (f *Flow) setShift(shift uint32) {
	if f.sharing == nil {
		f.ring.setShift(shift)
	}
}

// startTrack maps a track to the clock, at its first packet of an epoch or after a long silence.
func (f *Flow) startTrack(t *rtpTrackState, pkt []byte, now time.Time) {
	c, ts := &f.clock, rtp.Timestamp(pkt)
	zero := c.timeline.zero()
	if t.started {
		t.reanchor(ts, c.now(now))
	} else {
		c.startTrack(t, pkt, now)
	}
	f.noteUse(slices.Index(f.tracks, t))
	t.startTimeline(pkt, now)
	if t == c.reference() {
		c.timeline.start(t, t.num.MapTimestamp(ts)+t.shift, zero)
	} else {
		f.maybeReport(now) // ahead of pkt, or another edge would synchronize the track by its arrival
	}
}

// admits reports whether a packet of a track other than the primary video is forwarded. Other video tracks wait for
// their own first keyframe. Audio waits for the primary video only in the first epoch; after a reconnect it resumes at
// once.
func (f *Flow) admits(t *rtpTrackState, payload []byte, now time.Time) bool {
	if t.codec != rtp.Other && !t.open {
		t.open = t.codec.IsKey(payload) || t.codec.HasParameterSets(payload) || f.video.gate.hasTimedOut(now)
		if !t.open {
			return false
		}
	}
	return f.video.gate.open || f.tracks[f.video.track].num.Started()
}
