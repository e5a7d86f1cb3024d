package relay

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/proxy/udp"
	"weir/proxy/wire"
)

// A track is one medium of a session.
type track struct {
	session        *session
	conn           *viewerConn
	source         atomic.Pointer[trackSource]
	viewerChannels [2]int // the viewer's channels, over TCP

	setupRequest *wire.Request // his SETUP; nil: more than is kept
	transport    transport     // what he has agreed to
	trackState                 // of the leg's goroutine

	pair        *udp.Pair     // nil over TCP
	lanes       [2]*udp.Batch // of the leg's goroutine
	latches     [2]*addrLatch // where RTP and RTCP go
	backChannel bool          // the viewer sends media, too (ONVIF streaming §5.3)
	freed       sync.Once
}

// A way is where a track comes from. It moves.
type trackSource struct {
	conn     *upstreamConn
	channels [2]int              // RTP and RTCP
	splicer  *splicer            // nil: as the origin numbers
	types    *sdp.PayloadTypeMap // nil: as the origin has them
}

// newTrack takes channels at the origin's side, and channels or ports at the
// viewer's.
func (uc *upstreamConn) newTrack(c *viewerConn, tr transport) (*track, error) {
	t := &track{conn: c, viewerChannels: [2]int{-1, -1}}
	pair, ok := uc.claimChannels(tr.Channels)
	if !ok {
		return nil, &proxy.Refusal{Reason: proxy.BadTransport}
	}
	t.source.Store(&trackSource{conn: uc, channels: pair})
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

// claim reserves a pair of interleaved channels on the origin connection, preferably want.
func (uc *upstreamConn) claimChannels(want [2]int) (pair [2]int, ok bool) {
	uc.locked(func() { pair, ok = claimPair(&uc.channels, want) })
	return pair, ok
}

// called reports whether a URL that its viewer knows is the track's.
func (t *track) hasURL(url string) bool {
	return t.setupRequest != nil && isSameTrack(t.setupRequest.URL, url)
}

// free gives back what newTrack took; more than once does nothing.
func (t *track) free() {
	t.freed.Do(func() {
		w := t.source.Load()
		w.conn.locked(func() { releasePair(&w.conn.channels, w.channels) })
		t.conn.releaseChannels(t.viewerChannels)
		switch {
		case t.pair == nil:
		case t.session == nil:
			t.conn.relay.ports.freeUnused(t.pair)
		default:
			t.conn.relay.ports.free(t.pair)
		}
	})
}

// A trackState is what is known of a track's media, for the case that another origin
// goes on with it. It belongs to the goroutine of the leg.
type trackState struct {
	index        int       // in the description; -1: not known
	media        sdp.Media // that it is of, as the viewer knows it
	lastOffset   int       // in the buffer in hand: where its last packet begins; 0 for none
	last         packetSample
	pace         rtp.TimestampTracker // of the time stamps that the viewer has
	ssrc         uint32               // that he was told; 0: none
	announced    announcedPacket      // what he was told of packets that have not come
	base         syncPoint            // which of the origin's time stamps the position is counted from
	awaitingPlay bool                 // nothing has come of what the last PLAY asked for
	firstSeq     expectedSeq          // what comes of it first
	lastReport   syncPoint            // the origin's last sender report, before there is a seam
	splicer      *splicer             // nil: never moved
}

// A promise is what a viewer was told of a track's first packet by the answer to PLAY.
type announcedPacket struct {
	at  time.Time // when; zero: nothing
	seq uint16
	ts  uint32
}

// A due is the number of the first packet of what a PLAY has asked for, as the origin
// numbers.
type expectedSeq struct {
	known bool
	seq   uint16
}

// reached reports whether the last packet is of what the last PLAY has asked for. An
// origin that plays already may seek at once, or play to the end first (RFC 2326 §10.5):
// what it says of the first packet tells.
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

// note takes a packet on its way to the viewer, as he will have it.
func (t *track) observe(pkt []byte) {
	if len(pkt) >= rtp.HeaderLen && t.isPrimary(pkt) {
		t.pace.Observe(rtp.Timestamp(pkt))
	}
}

// A sample is a look at a track's media as the viewer has it: once for each buffer
// that is read, so that a packet costs nothing.
type packetSample struct {
	at    time.Time // zero: none yet
	ssrc  uint32
	seq   uint16
	ts    uint32
	ticks int64 // since the position that is known; ts goes round
}

// look takes a sample of the last packet in a buffer.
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
	t.last = packetSample{at: now, ssrc: rtp.SSRC(pkt), seq: rtp.Seq(pkt), ts: rtp.Timestamp(pkt), ticks: had.ticks}
	step := int32(t.last.ts - had.ts)
	switch {
	case t.awaitingPlay && (!t.session.playhead.queued || t.reachedSeek()):
		t.awaitingPlay, t.last.ticks = false, t.ticksSincePlay(t.last.ts)
		t.session.playhead.queued = false
	case had.at.IsZero() || had.ssrc != t.last.ssrc:
	case step < 0 && step > -1<<20: // pictures come in the order of decoding
		t.last.ts = had.ts
	default:
		t.last.ticks += int64(step)
	}
}

// main reports whether a packet is of the track's own kind, and not what repairs
// it (RFC 4588), which may be sent beside it.
func (t *track) isPrimary(pkt []byte) bool {
	return t.index < 0 || int(pkt[1]&0x7f) == t.media.PayloadType
}

// since is how far a time stamp is behind the one that the origin has said to
// belong to the position. What it says wrong counts as nothing.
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
