package passthrough

import (
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/sys/udp"
)

// An interleavedChannelMap maps interleaved channels between the origin and the viewer. It is immutable and replaced
// atomically, so forwarding a packet takes no lock.
type interleavedChannelMap struct {
	down   [256]channelRoute // indexed by the origin's channel
	up     [256]int16        // the origin's channel for each viewer channel, or -1
	tracks []*track          // all tracks that have routes
}

// A channelRoute describes how to forward one of the origin's interleaved channels.
type channelRoute struct {
	track   *track              // nil drops the packets
	channel byte                // the viewer's interleaved channel
	kind    byte                // 0 for RTP, 1 for RTCP
	fast    bool                // only the channel number needs rewriting
	splicer *rtpSplicer         // nil if packets keep the origin's numbering
	types   *sdp.PayloadTypeMap // nil if packets keep the origin's payload types
}

func newInterleavedChannelMap() *interleavedChannelMap {
	r := &interleavedChannelMap{}
	for i := range r.up {
		r.up[i] = -1
	}
	return r
}

func (m *interleavedChannelMap) with(t *track) *interleavedChannelMap {
	next := *m
	next.tracks = append(slices.Clone(m.tracks), t)
	w := t.source.Load()
	for kind := range 2 {
		from := byte(w.channels[kind])
		next.down[from] = channelRoute{track: t, channel: byte(t.viewerChannels[kind]), kind: byte(kind),
			splicer: w.splicer, types: w.types,
			fast: t.pair == nil && kind == 0 && w.splicer == nil && w.types == nil}
		if t.pair == nil {
			next.up[byte(t.viewerChannels[kind])] = int16(from)
		}
	}
	return &next
}

func (m *interleavedChannelMap) without(s *session) *interleavedChannelMap {
	next := newInterleavedChannelMap()
	for _, t := range m.tracks {
		if t.session != s {
			next = next.with(t)
		}
	}
	return next
}

// forwardFrames forwards the buffered interleaved frames, rewriting them in place. Consecutive frames for a TCP viewer
// are sent in one write.
func (uc *upstreamConn) forwardFrames() error {
	buf, err := uc.in.Peek(uc.in.Buffered())
	if err != nil {
		return err
	}
	rt := uc.routes.Load()
	start, at := 0, 0 // offsets of the unwritten run and of the current frame
	for at+4 <= len(buf) && buf[at] == '$' {
		end := at + 4 + int(buf[at+2])<<8 + int(buf[at+3])
		if end > len(buf) {
			break
		}
		to := &rt.down[buf[at+1]]
		if to.fast {
			buf[at+1] = to.channel
			to.track.session.usage.pendingBytes += end - at
			to.track.lastOffset = at + 4
			to.track.observe(buf[at+4 : end])
		} else {
			start = uc.rewriteFrame(to, buf, start, at, end)
		}
		at = end
	}
	uc.viewer.write(buf[start:at])
	uc.flush(rt, buf)
	if at == 0 {
		return uc.awaitFrame()
	}
	_, err = uc.in.Discard(at)
	return err
}

// awaitFrame blocks until the partially received frame is complete in the buffer.
func (uc *upstreamConn) awaitFrame() error {
	h, err := uc.in.Peek(4)
	if err != nil {
		return err
	}
	_, err = uc.in.Peek(4 + int(h[2])<<8 + int(h[3]))
	return err
}

// forwardFrame forwards a single frame that is not in the read buffer.
func (uc *upstreamConn) forwardFrame(channel byte, payload []byte) {
	rt := uc.routes.Load()
	b := append([]byte{'$', channel, byte(len(payload) >> 8), byte(len(payload))}, payload...)
	uc.viewer.write(b[uc.rewriteFrame(&rt.down[channel], b, 0, 0, len(b)):])
	uc.flush(rt, b)
}

// rewriteFrame forwards the interleaved frame buf[at:end] when it needs more than a new channel number or goes over
// UDP. buf[start:at] holds earlier frames that have not been written to the viewer yet. It returns the offset at which
// unwritten data now starts.
func (uc *upstreamConn) rewriteFrame(to *channelRoute, buf []byte, start, at, end int) int {
	pkt := buf[at+4 : end]
	ahead, n := to.rewrite(uc, pkt)
	if to.kind == 0 && to.track != nil {
		uc.gotMedia = true // dropped packets also show that the origin is alive
		if n > 0 {
			to.track.lastOffset = at + 4
		}
	}
	if n == len(pkt) && len(ahead) == 0 && to.track != nil && to.track.pair == nil {
		buf[at+1] = to.channel
		to.track.session.usage.pendingBytes += end - at
		return start
	}
	uc.viewer.write(buf[start:at])
	for _, b := range append(ahead, pkt[:n]) {
		if len(b) > 0 {
			uc.sendPacket(to, b)
		}
	}
	return end
}

// sendPacket sends one RTP or RTCP packet to the viewer, over UDP or interleaved.
func (uc *upstreamConn) sendPacket(to *channelRoute, pkt []byte) {
	if to.track.pair != nil {
		to.queueDatagram(pkt)
		return
	}
	uc.viewer.write(append([]byte{'$', to.channel, byte(len(pkt) >> 8), byte(len(pkt))}, pkt...))
	to.track.session.usage.pendingBytes += 4 + len(pkt)
}

// rewrite modifies an origin's RTP or RTCP packet in place for the viewer. The caller must send the extra packets
// returned in ahead, and then pkt[:n]. n is 0 if pkt must be dropped.
func (to *channelRoute) rewrite(uc *upstreamConn, pkt []byte) (ahead [][]byte, n int) {
	switch {
	case to.track == nil:
		return nil, 0
	case to.kind == 1:
		return nil, to.rewriteRTCP(uc, pkt)
	case !to.mapPayloadType(pkt):
		return nil, 0
	case to.splicer == nil:
		to.track.observe(pkt)
		return nil, len(pkt)
	}
	ahead, ok := to.splicer.rewrite(pkt, time.Now())
	if !ok {
		return nil, 0
	}
	to.track.observe(pkt)
	return ahead, len(pkt)
}

// mapPayloadType rewrites the payload type to the one in the viewer's SDP. It returns false if there is no equivalent.
func (to *channelRoute) mapPayloadType(pkt []byte) bool {
	if to.types == nil || len(pkt) < rtp.HeaderLen {
		return true
	}
	kind, ok := to.types.Lookup(pkt[1] & 0x7f)
	pkt[1] = pkt[1]&0x80 | kind&0x7f
	return ok
}

// rewriteRTCP modifies a compound RTCP packet in place for the viewer, and returns the number of bytes to send.
func (to *channelRoute) rewriteRTCP(uc *upstreamConn, pkt []byte) (n int) {
	if to.splicer != nil {
		if !to.splicer.rewriteRTCP(pkt) {
			return 0
		}
	} else if _, ntp, ts, ok := rtp.ParseSenderReport(pkt); ok {
		to.track.lastReport = rtpClockAnchor{true, rtp.FromNTP(ntp), ts}
	}
	if rtp.HasBye(pkt) && uc.holdBye(to, pkt) {
		return rtp.RemoveBye(pkt)
	}
	return len(pkt)
}

// flush sends the queued datagrams and updates the byte counters and the stall detector.
func (uc *upstreamConn) flush(rt *interleavedChannelMap, buf []byte) {
	var now time.Time
	active := uc.gotMedia
	uc.gotMedia = false
	if active {
		now = time.Now()
	}
	for _, t := range rt.tracks {
		s := t.session
		if t.lastOffset > 0 {
			if now.IsZero() {
				now = time.Now()
			}
			isResumed := t.awaitingPlay
			t.takeSample(buf, now)
			if isResumed || now.Sub(t.measuredAt) >= measureInterval {
				t.measure(uc, isResumed)
			}
			active = true
		}
		if t.pair != nil {
			uc.relay.metrics.lost.Add(uint64(t.lanes[0].Send() + t.lanes[1].Send()))
		}
		if s.usage.pendingBytes > 0 {
			s.usage.bytes.Add(uint64(s.usage.pendingBytes))
			uc.relay.metrics.sent.Add(uint64(s.usage.pendingBytes))
			s.usage.ticket.Sent(s.usage.pendingBytes)
			if t.pair != nil {
				s.conn.rc.Sent(s.usage.pendingBytes)
			}
			if err := s.usage.uplink.Count(s.usage.pendingBytes, now); err != nil {
				s.conn.abort(err.Error())
			}
			s.usage.pendingBytes = 0
		}
	}
	if active {
		uc.stall.Observe(now)
		uc.link.ObserveMedia(now)
	}
}

// queueDatagram adds a packet to the batch for a UDP viewer.
func (to *channelRoute) queueDatagram(pkt []byte) {
	addr := to.track.latches[to.kind].addr.Load()
	if addr == nil { // no destination is known yet
		return
	}
	if len(pkt) > udp.MaxPayload {
		to.track.conn.relay.metrics.tooLong.Add(1) // IP will fragment it
	}
	to.track.lanes[to.kind].Add(pkt, addr)
	to.track.session.usage.pendingBytes += len(pkt)
}
