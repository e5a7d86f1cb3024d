package passthrough

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/sys/udp"
)

// A track is one media stream of a session, as created by one SETUP.
type track struct {
	session        *session
	conn           *viewerConn
	source         atomic.Pointer[originTrackRef]
	viewerChannels [2]int // interleaved channels of a TCP viewer

	setupRequest       *wire.Request   // saved for failover; nil if too large
	transport          transportSpec   // negotiated with the viewer
	trackFailoverState                 // owned by the upstream goroutine
	sequence           rtp.LossCounter // likewise
	measuredAt         time.Time       // likewise
	blockTime          time.Duration   // likewise; that of conn at measuredAt

	pair        *udp.Pair             // nil for a TCP viewer
	lanes       [2]*udp.Batch         // owned by the upstream goroutine
	latches     [2]*symmetricRTPLatch // destinations of RTP and RTCP
	backChannel bool                  // the viewer also sends media (ONVIF Streaming Specification §5.3)
	freed       sync.Once
}

// An originTrackRef identifies the upstream side of a track. It is replaced on failover.
type originTrackRef struct {
	conn     *upstreamConn
	channels [2]int              // the origin's RTP and RTCP channels
	splicer  *rtpSplicer         // nil if packets keep the origin's numbering
	types    *sdp.PayloadTypeMap // nil if packets keep the origin's payload types
}

// newTrack reserves interleaved channels toward the origin, and channels or UDP ports toward the viewer.
func (uc *upstreamConn) newTrack(c *viewerConn, tr transportSpec) (*track, error) {
	t := &track{conn: c, viewerChannels: [2]int{-1, -1}}
	pair, ok := uc.claimChannels(tr.Channels)
	if !ok {
		return nil, &proxy.Refusal{Reason: proxy.BadTransport}
	}
	t.source.Store(&originTrackRef{conn: uc, channels: pair})
	if tr.TCP {
		if t.viewerChannels, ok = c.claimChannels(tr.Channels); !ok {
			t.free()
			return nil, &proxy.Refusal{Reason: proxy.BadTransport}
		}
		return t, nil
	}
	if err := t.bindUDP(uc, tr.Ports); err != nil {
		t.free()
		return nil, &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	return t, nil
}

// claimChannels reserves a pair of interleaved channels on the origin connection, preferably want.
func (uc *upstreamConn) claimChannels(want [2]int) (pair [2]int, ok bool) {
	uc.locked(func() { pair, ok = claimPair(&uc.channels, want) })
	return pair, ok
}

// hasURL reports whether url, in the viewer's form, refers to this track.
func (t *track) hasURL(url string) bool {
	return t.setupRequest != nil && isSameTrack(t.setupRequest.URL, url)
}

// free releases the track's channels and ports. It is idempotent.
func (t *track) free() {
	t.freed.Do(func() {
		w := t.source.Load()
		w.conn.locked(func() { releasePair(&w.conn.channels, w.channels) })
		t.conn.releaseChannels(t.viewerChannels)
		switch {
		case t.pair == nil:
		case t.session == nil: // it has never carried media
			t.conn.relay.ports.free(t.pair, 0)
		default:
			t.conn.relay.ports.free(t.pair, portReuseDelay)
		}
	})
}

// trackFailoverState is the media state that a track needs to continue on another origin. Only the upstream goroutine
// may use it.
type trackFailoverState struct {
	index        int       // of the media section in the SDP; -1 if unknown
	media        sdp.Media // media section in the viewer's SDP
	lastOffset   int       // offset of the track's last packet in the read buffer; 0 if none
	last         sentRTPHeader
	pace         rtp.TimestampTracker // timestamp spacing of the packets sent to the viewer
	ssrc         uint32               // announced in the SETUP response; 0 if none
	announced    rtpInfoPosition      // first packet according to RTP-Info
	base         rtpClockAnchor       // origin timestamp that corresponds to the playhead's start
	awaitingPlay bool                 // no packet for the last PLAY has arrived yet
	firstSeq     firstSeqAfterPlay    // first sequence number for the last PLAY
	lastReport   rtpClockAnchor       // last sender report before the first failover
	splicer      *rtpSplicer          // nil before the first failover
}

// An rtpInfoPosition is the sequence number and timestamp that RTP-Info announced to the viewer for a track's first
// packet.
type rtpInfoPosition struct {
	at  time.Time // time of the announcement; zero if none
	seq uint16
	ts  uint32
}

// A firstSeqAfterPlay is the origin's sequence number of the first packet after a PLAY.
type firstSeqAfterPlay struct {
	known bool
	seq   uint16
}

// reachedSeek reports whether the track's latest packet comes from the range that the most recent PLAY requested. An
// origin that is already playing may seek at once or finish the current range first (RFC 2326 §10.5); RTP-Info
// identifies the first packet of the new range.
func (t *track) reachedSeek() bool {
	if t.firstSeq.known {
		seq := t.last.seq
		if t.splicer != nil {
			seq -= t.splicer.num.RTCPRewriter(0).Seq
		}
		return int16(seq-t.firstSeq.seq) >= 0
	}
	n := t.ticksSincePlay(t.last.ts)
	return n > 0 && n < int64(t.media.ClockRate)
}

// observe records the timestamp of a packet as it is sent to the viewer.
func (t *track) observe(pkt []byte) {
	if len(pkt) < rtp.HeaderLen {
		return
	}
	t.sequence.Observe(pkt)
	if t.isPrimary(pkt) {
		t.pace.Observe(rtp.Timestamp(pkt))
	}
}

// A sentRTPHeader holds the RTP header fields of a packet sent to the viewer. Only the last packet of each read is
// sampled, which keeps the per-packet cost low.
type sentRTPHeader struct {
	at    time.Time // zero before the first sample
	ssrc  uint32
	seq   uint16
	ts    uint32
	ticks int64 // RTP ticks since the playhead's start; unlike ts, it does not wrap
}

// takeSample stores in t.last the RTP sequence number, timestamp and SSRC of the track's last packet in buf, a batch of
// interleaved frames.
func (t *track) takeSample(buf []byte, now time.Time) {
	pkt := buf[t.lastOffset:]
	size := int(buf[t.lastOffset-2])<<8 | int(buf[t.lastOffset-1])
	t.lastOffset = 0
	if size > len(pkt) || !rtp.Valid(pkt[:size]) {
		return
	}
	had := t.last
	if !had.at.IsZero() && had.ssrc != rtp.SSRC(pkt) && !t.isPrimary(pkt) {
		return
	}
	t.last = sentRTPHeader{at: now, ssrc: rtp.SSRC(pkt), seq: rtp.Seq(pkt), ts: rtp.Timestamp(pkt), ticks: had.ticks}
	step := int32(t.last.ts - had.ts)
	switch {
	case t.awaitingPlay && (!t.session.playhead.queued || t.reachedSeek()):
		t.awaitingPlay, t.last.ticks = false, t.ticksSincePlay(t.last.ts)
		t.session.playhead.queued = false
	case had.at.IsZero() || had.ssrc != t.last.ssrc:
	case step < 0 && step > -1<<20: // B-frames arrive in decoding order, so timestamps can step back
		t.last.ts = had.ts
	default:
		t.last.ticks += int64(step)
	}
}

// isPrimary reports whether pkt has the track's own payload type, rather than that of a retransmission stream (RFC
// 4588).
func (t *track) isPrimary(pkt []byte) bool {
	return t.index < 0 || int(pkt[1]&0x7f) == t.media.PayloadType
}

// ticksSincePlay returns the RTP ticks between the rtptime in RTP-Info and ts. It returns 0 if the rtptime is missing
// or implausible.
func (t *track) ticksSincePlay(ts uint32) int64 {
	if t.splicer != nil {
		ts -= t.splicer.num.RTCPRewriter(0).TS
	}
	n := int64(int32(ts - t.base.ts))
	if !t.base.known || n < 0 || n > 60*int64(t.media.ClockRate) {
		return 0
	}
	return n
}
