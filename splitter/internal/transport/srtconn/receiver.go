package srtconn

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/datarhei/gosrt/circular"
	"github.com/datarhei/gosrt/packet"
)

const (
	// minNAKInterval is the shortest time between two reports of a loss (§4.8.2).
	minNAKInterval = 20 * time.Millisecond
	// maxRandomGap is the longest gap that is taken for random loss, and not for an outage or a full queue.
	maxRandomGap = 16
	// burstDelay is how long the retransmissions for a longer gap may queue up behind each other, on top of the RTT.
	burstDelay = 50 * time.Millisecond
	// reorderTTL is how long a receiver remembers the link's reordering.
	reorderTTL = 10 * time.Second
)

// A receiver puts packets in order, reports the missing ones, and delivers each at the latency after the time at which
// it was expected (TSBPD, §4.5). A missing packet is dropped when the next one is due (§4.6).
type receiver struct {
	*Conn
	next    uint32 // the first sequence number that is missing
	pending []slot // from next on; the first is missing, and the last is not
	clock   senderClock
	out     playout
	rate    rateMeter
	readAt  time.Time // when Receive last returned data

	newestAt    time.Time     // when the packet with the highest sequence number arrived
	newestDelay time.Duration // how late it was
	queuedSince time.Time     // since when all new packets have been late; zero if the last one was not
	reordering  time.Duration // how long a gap may be left unreported, since it may fill by itself
	reorderedAt time.Time     // when a packet last needed most of that time

	hasNews bool   // an ACK is due
	lastACK uint32 // its number
	acks    [256]sentACK
}

// A slot holds a packet that has arrived after a gap, or stands for a missing one.
type slot struct {
	payload []byte
	due     time.Time // for a missing packet, that of the one that showed the gap

	isMissing bool
	isInBurst bool // it is one of many in a row, which a link can hardly take twice
	reportAt  time.Time
	reports   int
}

type sentACK struct {
	number uint32
	at     time.Time
}

func newReceiver(c *Conn) *receiver {
	return &receiver{Conn: c, next: c.peer.firstSeq, clock: senderClock{start: c.start, latency: c.peer.latency}}
}

// Receive waits for data that is due, and reads it into b. When the connection has ended, it returns all that has
// arrived before it returns an error.
func (c *Conn) Receive(ctx context.Context, b []byte) (n int, err error) {
	r := c.half.(*receiver)
	err = c.await(ctx, func() bool {
		if c.err != nil {
			r.skipGaps(time.Now().Add(c.peer.latency))
			r.out.releaseAll()
		}
		n = r.out.read(b)
		if n > 0 {
			r.readAt = time.Now()
		}
		return n > 0 || len(b) == 0
	})
	return n, err
}

// Peek waits for data beyond the first offset bytes that have not been read, and copies it into b, also if it is not
// due yet.
func (c *Conn) Peek(ctx context.Context, b []byte, offset int) (n int, err error) {
	r := c.half.(*receiver)
	err = c.await(ctx, func() bool {
		unread := r.out.buf.Bytes()
		n = copy(b, unread[min(offset, len(unread)):])
		return n > 0 || len(b) == 0
	})
	return n, err
}

// IsBuffering reports whether a receiver's output pauses within the latency: the first packets are not due yet, or a
// gap may still be repaired.
func (c *Conn) IsBuffering() bool {
	const minPause = 10 * tickInterval
	r := c.half.(*receiver)
	c.mu.Lock()
	defer c.mu.Unlock()
	isPaused := c.err == nil && time.Since(r.readAt) > minPause
	return isPaused && time.Since(r.stats.LastArrival) < c.peer.latency+minPause
}

func (r *receiver) handle(p packet.Packet, now time.Time) {
	switch h := p.Header(); {
	case !h.IsControlPacket:
		if !r.keys.decrypt(p) {
			r.warn(ErrUndecryptable)
			return
		}
		r.receive(h, p.Data(), now)
		r.schedule(nextTick(now, tickInterval))
	case h.ControlType == packet.CTRLTYPE_ACKACK:
		r.measureRTT(h.TypeSpecific, now)
	case h.ControlType == packet.CTRLTYPE_USER && h.SubType == packet.EXTTYPE_KMREQ:
		if r.keys != nil && r.keys.learn(p.Data(), now) {
			r.sendControl(packet.PacketHeader{ControlType: h.ControlType, SubType: packet.EXTTYPE_KMRSP}, p.Data())
		}
	}
}

func (r *receiver) receive(h *packet.PacketHeader, payload []byte, now time.Time) {
	seq := h.PacketSequenceNumber.Val()
	if seqDiff(seq, r.next) >= window {
		r.restartAt(seq, now)
	}
	i := seqDiff(seq, r.next)
	isNewest := i >= len(r.pending)
	r.hasNews = true
	r.rate.observe(seq, len(payload), now)
	if h.RetransmittedPacketFlag {
		r.stats.Retransmitted++
	} else {
		r.measureDelay(h.Timestamp, isNewest, now)
	}
	due := r.clock.expected(h.Timestamp, now).Add(r.peer.latency)
	switch {
	case i < 0, !isNewest && !r.pending[i].isMissing:
		return
	case i == 0 && isNewest:
		r.next++
		r.output(payload, due)
	case !isNewest:
		r.pending[i] = slot{payload: bytes.Clone(payload), due: due}
		r.advance()
	default:
		from := len(r.pending)
		missing := slot{isMissing: true, isInBurst: i-from > maxRandomGap, due: due, reportAt: now.Add(r.reordering)}
		for range i - from {
			r.pending = append(r.pending, missing)
		}
		r.pending = append(r.pending, slot{payload: bytes.Clone(payload), due: due})
		r.stats.Lost += uint64(i - from)
		r.reportLosses(from, now)
	}
	r.stats.Packets++
	r.stats.LastArrival = now
}

// measureDelay takes the timestamp of a packet that is not a retransmission.
func (r *receiver) measureDelay(timestamp uint32, isNewest bool, now time.Time) {
	if !isNewest {
		r.learnReordering(now.Sub(r.clock.expected(timestamp, now))-r.newestDelay, now)
		return
	}
	r.clock.observe(timestamp, now)
	r.newestAt, r.newestDelay = now, now.Sub(r.clock.expected(timestamp, now))
	if r.newestDelay < congestionDelay {
		r.queuedSince = time.Time{}
	} else if r.queuedSince.IsZero() {
		r.queuedSince = now
	}
}

// learnReordering takes the time by which a packet was slower than one that overtook it. Most of the latency stays
// reserved for retransmissions.
func (r *receiver) learnReordering(delay time.Duration, now time.Time) {
	delay = min(delay+delay/4+time.Millisecond, r.peer.latency/4)
	if delay > r.reordering/2 {
		r.reordering, r.reorderedAt = max(r.reordering, delay), now
	}
}

// restartAt gives up all packets before seq, which is beyond the window.
func (r *receiver) restartAt(seq uint32, now time.Time) {
	r.skipGaps(now.Add(r.peer.latency))
	skipped := seqDiff(seq, r.next)
	r.stats.Lost += uint64(skipped)
	r.drop(skipped, ErrTooLate)
	r.next = seq
}

// advance outputs the pending packets up to the first missing one.
func (r *receiver) advance() {
	for len(r.pending) > 0 && !r.pending[0].isMissing {
		r.output(r.pending[0].payload, r.pending[0].due)
		r.pending[0] = slot{}
		r.pending, r.next = r.pending[1:], r.next+1
	}
}

// skipGaps drops the missing packets before those that are due at now.
func (r *receiver) skipGaps(now time.Time) {
	for len(r.pending) > 0 {
		n := slices.IndexFunc(r.pending, func(s slot) bool { return !s.isMissing })
		if r.pending[n].due.After(now) {
			return
		}
		r.drop(n, ErrTooLate)
		r.pending, r.next, r.hasNews = r.pending[n:], r.next+uint32(n), true
		r.advance()
	}
}

func (r *receiver) output(payload []byte, due time.Time) {
	if r.out.readable+len(payload) > maxBuffered {
		r.drop(1, ErrUnread)
		return
	}
	if r.cfg.Unwrap != nil {
		payload = r.cfg.Unwrap(payload)
	}
	r.out.add(payload, due)
	if r.cfg.IsImmediate || !r.peer.hasTSBPD {
		r.out.releaseAll()
		r.notify()
	}
}

func (r *receiver) tick(now time.Time) (next time.Time) {
	r.skipGaps(now)
	if isEarly := r.out.release(now); isEarly {
		r.warn(ErrEarly)
	}
	r.notify()
	if r.hasNews {
		r.acknowledge(now)
	}
	if now.Sub(r.reorderedAt) > reorderTTL {
		r.reordering, r.reorderedAt = r.reordering/2, now
	}
	r.reportLosses(0, now)
	switch {
	case len(r.pending) > 0:
		return nextTick(now, tickInterval)
	case len(r.out.held) > 0:
		return r.out.held[0].due
	}
	return time.Time{}
}

// reportLosses sends NAKs for the missing packets from index from on whose report is due.
func (r *receiver) reportLosses(from int, now time.Time) {
	var ends []circular.Number
	for i := from; i < len(r.pending); i++ {
		s, seq := &r.pending[i], wrap(r.next+uint32(i))
		if !s.isMissing || s.reportAt.After(now) {
			continue
		}
		if r.isCongested() && s.due.Sub(now) < r.rtt.floor() { // a late copy would displace a packet that is in time
			continue
		}
		r.planReport(s, now)
		if n := len(ends); n > 0 && ends[n-1].Inc().Equals(seq) {
			ends[n-1] = seq
		} else {
			ends = append(ends, seq, seq)
		}
	}
	for part := range slices.Chunk(ends, (r.peer.mtu-overhead)/8*2) {
		nak := packet.CIFNAK{LostPacketSequenceNumber: part}
		r.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_NAK}, encode(&nak))
	}
}

// isCongested reports whether packets queue up on the link. Their delay shows that a round trip before the RTT does.
// Jitter does not count, since the packets that it holds up arrive together.
func (r *receiver) isCongested() bool {
	isQueued := !r.queuedSince.IsZero() && r.newestAt.Sub(r.queuedSince) > tickInterval
	return isQueued || r.rtt.floor() > r.rtt.least+congestionDelay
}

// planReport sets when a packet that is reported now is reported again. As in §4.8.2, there are two reports per round
// trip, since some senders answer each. But they follow the packet and not a period: the second comes soon, in case the
// first is lost, and the third just when the retransmission is overdue. A packet that is then about to expire is
// reported more often, unless the link is congested.
func (r *receiver) planReport(s *slot, now time.Time) {
	roundTrip := max(minNAKInterval, min(r.rtt.limit(), r.rtt.floor()+minNAKInterval)+time.Millisecond)
	soon, wait := max(tickInterval, roundTrip/8), roundTrip/2
	s.reports++
	switch {
	case s.isInBurst && s.reports == 1:
		wait = max(roundTrip, r.rtt.limit()) + burstDelay
	case s.isInBurst, r.isCongested():
		wait = max(roundTrip, r.rtt.limit())
	case s.reports == 2:
		wait = roundTrip - soon
	case s.reports == 1, s.due.Sub(now) < 3*roundTrip && r.rtt.limit() < roundTrip:
		wait = soon
	}
	s.reportAt = s.reportAt.Add(wait)
	if s.reportAt.Before(now) {
		s.reportAt = now.Add(wait)
	}
}

func (r *receiver) acknowledge(now time.Time) {
	r.hasNews, r.lastACK = false, r.lastACK%packet.MAX_SEQUENCENUMBER+1
	r.acks[int(r.lastACK)%len(r.acks)] = sentACK{r.lastACK, now}
	r.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_ACK, TypeSpecific: r.lastACK}, encode(&packet.CIFACK{
		LastACKPacketSequenceNumber: wrap(r.next), AvailableBufferSize: window,
		RTT: uint32(r.rtt.mean.Microseconds()), RTTVar: uint32(r.rtt.variation.Microseconds()),
		PacketsReceivingRate: r.rate.packetRate, ReceivingRate: r.rate.byteRate,
		EstimatedLinkCapacity: r.rate.capacity(),
	}))
}

// measureRTT takes a sample from the ACKACK for an ACK (§4.10).
func (r *receiver) measureRTT(number uint32, now time.Time) {
	ack := &r.acks[number%uint32(len(r.acks))]
	if ack.number != number || number == 0 {
		return
	}
	ack.number = 0
	r.rtt.add(now.Sub(ack.at))
}
