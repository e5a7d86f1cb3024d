package srtconn

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/datarhei/gosrt/packet"
)

// The halves in this file recover from loss as libsrt 1.5 does. They are the yardstick on simulated time, which libsrt
// itself cannot run on.

// A referenceSender does not pace, and answers loss reports at once.
type referenceSender struct {
	*Conn
	answersEveryNAK bool // as libsrt does before 1.4.4
	datagrams       [][]byte
	resentAt        map[int]time.Time
}

func (s *referenceSender) write(payload []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := marshal(packet.PacketHeader{
		PacketSequenceNumber: wrap(s.peer.firstSeq + uint32(len(s.datagrams))),
		Timestamp:            timestamp(s.start), DestinationSocketId: s.peer.id,
	}, payload)
	s.send(b)
	b[4] |= retransmittedFlag
	s.datagrams = append(s.datagrams, b)
}

func (*referenceSender) tick(time.Time) time.Time { return time.Time{} }

func (s *referenceSender) handle(p packet.Packet, now time.Time) {
	switch h := p.Header(); h.ControlType {
	case packet.CTRLTYPE_ACK:
		s.rtt.set(time.Duration(word(p.Data(), 1))*time.Microsecond, time.Duration(word(p.Data(), 2))*time.Microsecond)
		s.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_ACKACK, TypeSpecific: h.TypeSpecific}, nil)
	case packet.CTRLTYPE_NAK:
		var nak packet.CIFNAK
		must(nak.Unmarshal(p.Data()))
		for ends := range slices.Chunk(nak.LostPacketSequenceNumber, 2) {
			for i := seqDiff(ends[0].Val(), s.peer.firstSeq); i <= seqDiff(ends[1].Val(), s.peer.firstSeq); i++ {
				if s.answersEveryNAK || now.Sub(s.resentAt[i]) > s.rtt.mean-4*s.rtt.variation {
					s.resentAt[i] = now
					s.send(s.datagrams[i])
				}
			}
		}
	}
}

// A referenceReceiver reports a gap at once, and all gaps periodically. It passes the payloads that are in time to
// deliver.
type referenceReceiver struct {
	*receiver  // for its ACKs and its RTT
	reportOnce bool
	deliver    func(payload []byte)

	origin  time.Time   // when a packet with the timestamp 0 would have arrived
	due     []time.Time // by sequence number; zero for a missing packet
	nextNAK time.Time
}

func (r *referenceReceiver) handle(p packet.Packet, now time.Time) {
	h := p.Header()
	if h.IsControlPacket {
		r.receiver.handle(p, now)
		return
	}
	i, stamped := seqDiff(h.PacketSequenceNumber.Val(), r.peer.firstSeq), time.Duration(h.Timestamp)*time.Microsecond
	if r.origin.IsZero() {
		r.origin = now.Add(-stamped)
	}
	r.rate.observe(h.PacketSequenceNumber.Val(), len(p.Data()), now)
	r.schedule(nextTick(now, tickInterval))
	r.skip(now)
	if from := len(r.due); i >= from {
		r.due = append(r.due, make([]time.Time, i+1-from)...)
		r.report(from, i)
	}
	if i >= r.head() && r.due[i].IsZero() {
		r.due[i] = r.origin.Add(stamped + r.peer.latency)
		r.deliver(p.Data())
	}
	r.skip(now)
}

func (r *referenceReceiver) head() int { return seqDiff(r.next, r.peer.firstSeq) }

func (r *referenceReceiver) skip(now time.Time) {
	for i := r.head(); i < len(r.due); i++ {
		if r.due[i].IsZero() {
			continue
		}
		if i > r.head() && (r.due[i].After(now) || !r.peer.canDrop) {
			return
		}
		r.next, r.hasNews = r.peer.firstSeq+uint32(i+1), true
	}
}

func (r *referenceReceiver) report(from, to int) {
	var body []byte
	for i := from; i < to; i++ {
		if r.due[i].IsZero() {
			body = binary.BigEndian.AppendUint32(body, wrap(r.peer.firstSeq+uint32(i)).Val())
		}
	}
	for part := range slices.Chunk(body, maxPayload) {
		r.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_NAK}, part)
	}
}

func (r *referenceReceiver) tick(now time.Time) time.Time {
	r.skip(now)
	lastACK := r.acks[int(r.lastACK)%len(r.acks)]
	if r.hasNews || lastACK.number != 0 && now.Sub(lastACK.at) > r.rtt.limit() {
		r.acknowledge(now)
	}
	if r.head() == len(r.due) || !now.Before(r.nextNAK) && !r.reportOnce {
		r.report(r.head(), len(r.due))
		r.nextNAK = now.Add(max(minNAKInterval, r.rtt.limit()/2))
	}
	return nextTick(now, tickInterval)
}
