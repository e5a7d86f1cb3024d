package srtconn

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"github.com/datarhei/gosrt/packet"
)

const (
	tsPacketSize = 188
	// maxPayload is seven TS packets, the most that players with default settings take.
	maxPayload = 7 * tsPacketSize
	// overhead is the size of the IPv6, UDP and SRT headers.
	overhead = 40 + 8 + headerSize
	// minRetention is the shortest time for which a packet can be retransmitted (§4.6).
	minRetention = time.Second
	// peakPackets is the most packets per tick, or 34 Mbit/s, while the queue is short enough. A receiver's socket
	// holds about 90 with the default net.core.rmem_max.
	peakPackets = 32
	// maxCredit is how many retransmissions a sender can save up.
	maxCredit = 2048
)

var errBufferFull = fmt.Errorf("the peer's buffer stays full: %w", os.ErrDeadlineExceeded)

// A sender paces what Send has queued, and retransmits what the peer reports as lost. It stamps each packet with the
// time of sending, so that time in the queue does not count against the latency.
type sender struct {
	*Conn
	queue   [][]byte // not sent yet
	queued  int      // bytes in queue
	payload []byte   // scratch; its capacity is the payload size

	first        uint32       // the sequence number of sent[0]
	sent         []sentPacket // not acknowledged yet
	message      uint32       // the last message number
	room         int          // in the peer's buffer, in packets
	blockedSince time.Time    // zero unless room has held packets back

	hasRequests bool // a packet in sent may have isRequested set
	// credit is how many packets may be retransmitted. Each new packet earns one, so that neither a congested link nor
	// false loss reports can more than double the bit rate.
	credit int
}

type sentPacket struct {
	datagram    []byte
	first, last time.Time // when it was sent
	isLost      bool      // it has been reported
	isRequested bool      // it is to be retransmitted
}

func newSender(c *Conn) *sender {
	size := min(maxPayload, (c.peer.mtu-overhead)/tsPacketSize*tsPacketSize)
	return &sender{
		Conn: c, payload: make([]byte, 0, size), first: c.peer.firstSeq, room: c.peer.window, credit: maxCredit,
	}
}

// Send queues b, which may have any size and must never be modified. It blocks while the queue or the peer's buffer is
// full.
func (c *Conn) Send(ctx context.Context, b []byte) error {
	s := c.half.(*sender)
	return c.await(ctx, func() bool {
		if c.err != nil || s.queued >= maxBuffered || !s.blockedSince.IsZero() {
			return false
		}
		if len(b) > 0 {
			s.queue, s.queued = append(s.queue, b), s.queued+len(b)
		}
		return true
	})
}

// Flush waits until the peer has played all that was sent. libsrt discards the rest when the connection is closed.
func (c *Conn) Flush(ctx context.Context) error {
	s := c.half.(*sender)
	if err := c.await(ctx, func() bool { return s.queued == 0 && len(s.sent) == 0 }); err != nil {
		return err
	}
	select {
	case <-time.After(c.peer.latency + 2*tickInterval):
	case <-c.done:
	case <-ctx.Done():
	}
	return nil
}

func (s *sender) tick(now time.Time) {
	defer s.notify()
	for retention := max(minRetention, s.peer.latency) + s.stats.RTT; len(s.sent) > 0 &&
		now.Sub(s.sent[0].first) > retention; s.stats.Dropped++ {
		s.forget(1)
	}
	// The peer cannot notice the loss of the last packet.
	if n := len(s.sent); n > 0 && s.queued == 0 && now.Sub(s.sent[n-1].last) > s.stats.RTT+4*tickInterval {
		s.sent[n-1].isRequested, s.hasRequests = true, true
	}
	s.retransmit(now)
	s.sendShare(now)
	if km := s.keys.announcement(cmp.Or(s.cfg.KeyLifetime, 1<<24), now); km != nil {
		s.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_USER, SubType: packet.EXTTYPE_KMREQ}, km)
	}
}

// share returns how many of the queued packets to send in one tick. A tenth smooths frames into an even rate, for a
// delay of 100 ms. Beyond peakPackets, the delay may grow to 500 ms before the rate does.
func share(queued int) int { return min((queued+9)/10, max(peakPackets, queued/50)) }

func (s *sender) sendShare(now time.Time) {
	size := cap(s.payload)
	n, room := share((s.queued+size-1)/size), max(0, s.room-len(s.sent))
	switch {
	case n <= room:
		s.blockedSince = time.Time{}
	case s.blockedSince.IsZero():
		s.blockedSince = now
	case now.Sub(s.blockedSince) > s.cfg.WriteTimeout:
		s.end(errBufferFull)
		return
	}
	datagrams := make([][]byte, min(n, room))
	for i := range datagrams {
		datagrams[i] = s.nextDatagram()
		s.sent = append(s.sent, sentPacket{datagram: datagrams[i], first: now, last: now})
	}
	s.stats.Packets += uint64(len(datagrams))
	s.credit = min(s.credit+len(datagrams), maxCredit)
	s.send(datagrams...)
}

// nextDatagram takes one payload from the queue.
func (s *sender) nextDatagram() []byte {
	const maxMessage = 1<<26 - 1
	payload := s.payload
	for len(payload) < cap(payload) && len(s.queue) > 0 {
		n := min(len(s.queue[0]), cap(payload)-len(payload))
		payload = append(payload, s.queue[0][:n]...)
		if s.queue[0] = s.queue[0][n:]; len(s.queue[0]) == 0 {
			s.queue[0] = nil
			s.queue = s.queue[1:]
		}
	}
	s.queued -= len(payload)
	s.message = s.message%maxMessage + 1
	seq := wrap(s.first + uint32(len(s.sent)))
	return marshal(packet.PacketHeader{
		PacketSequenceNumber: seq, PacketPositionFlag: packet.SinglePacket, MessageNumber: s.message,
		KeyBaseEncryptionFlag: s.keys.encrypt(payload, seq.Val()),
		Timestamp:             timestamp(s.start), DestinationSocketId: s.peer.id,
	}, payload)
}

// forget removes the oldest n sent packets.
func (s *sender) forget(n int) {
	clear(s.sent[:n])
	s.sent, s.first = s.sent[n:], s.first+uint32(n)
}

func (s *sender) handle(p packet.Packet, now time.Time) {
	switch h := p.Header(); {
	case !h.IsControlPacket:
	case h.ControlType == packet.CTRLTYPE_ACK:
		s.handleACK(h.TypeSpecific, p.Data())
	case h.ControlType == packet.CTRLTYPE_NAK:
		var nak packet.CIFNAK
		if nak.Unmarshal(p.Data()) != nil {
			return
		}
		for ends, budget := nak.LostPacketSequenceNumber, len(s.sent); len(ends) > 0 && budget >= 0; ends = ends[2:] {
			// Only overlapping ranges exceed the budget. They would hold up the reader of a shared socket.
			budget -= s.request(ends[0].Val(), ends[1].Val(), now)
		}
		s.retransmit(now)
	case h.ControlType == packet.CTRLTYPE_USER && h.SubType == packet.EXTTYPE_KMRSP:
		s.keys.confirm(p.Data())
	}
}

// handleACK takes an ACK of any length (§3.2.4), where package packet takes only three.
func (s *sender) handleACK(number uint32, body []byte) {
	if len(body) < 4 {
		return
	}
	n := seqDiff(word(body, 0), s.first)
	if n > 0 && n <= len(s.sent) {
		s.forget(n)
	}
	if len(body) >= 16 {
		s.stats.RTT = min(time.Duration(word(body, 1))*time.Microsecond, maxRTT)
		s.room = int(min(word(body, 3), window))
		s.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_ACKACK, TypeSpecific: number}, nil)
	}
}

// request marks a range of packets for retransmission, except those that have just been retransmitted. It
// returns how many sent packets the range has.
func (s *sender) request(first, last uint32, now time.Time) int {
	from, to := seqDiff(first, s.first), min(seqDiff(last, s.first)+1, len(s.sent))
	if from < 0 && from < to && s.credit > 0 { // a peer without too-late packet drop would wait for ever (§3.2.9)
		s.credit--
		body := binary.BigEndian.AppendUint32(nil, first)
		body = binary.BigEndian.AppendUint32(body, wrap(s.first+uint32(min(to, 0)-1)).Val())
		s.sendControl(packet.PacketHeader{ControlType: packet.CRTLTYPE_DROPREQ}, body)
	}
	for i := max(from, 0); i < to; i++ {
		p := &s.sent[i]
		if !p.isLost {
			s.stats.Lost++
		} else if now.Sub(p.last) < max(s.stats.RTT/3, tickInterval) {
			continue
		}
		p.isLost, p.isRequested, s.hasRequests = true, true, true
	}
	return max(0, to-max(from, 0))
}

// retransmit sends the oldest of the requested packets.
func (s *sender) retransmit(now time.Time) {
	const retransmittedFlag = 1 << 2
	if !s.hasRequests {
		return
	}
	var datagrams [][]byte
	limit := min(s.credit, peakPackets)
	for i := 0; i < len(s.sent) && len(datagrams) < limit; i++ {
		if p := &s.sent[i]; p.isRequested {
			p.isRequested, p.last = false, now
			p.datagram[4] |= retransmittedFlag
			datagrams = append(datagrams, p.datagram)
		}
	}
	s.hasRequests = len(datagrams) == limit
	s.credit -= len(datagrams)
	s.stats.Retransmitted += uint64(len(datagrams))
	s.send(datagrams...)
}
