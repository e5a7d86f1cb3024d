package srtconn

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/datarhei/gosrt/packet"
)

// minNAKInterval is the shortest time between periodic loss reports (§4.8.2).
const minNAKInterval = 20 * time.Millisecond

// A receiver delivers packets as soon as they are in order, and waits at a gap for the latency at most. It ignores the
// sender's timestamps, so clock drift has no effect, and a link without loss adds no delay.
type receiver struct {
	*Conn
	next    uint32       // the first sequence number that has been neither delivered nor dropped
	pending []slot       // from next on; the first is missing, and the last is not
	ready   bytes.Buffer // for Receive

	hasNews bool   // an ACK is due
	lastACK uint32 // its number
	acks    [256]sentACK
	hasRTT  bool
	rttVar  time.Duration
	lastNAK time.Time
}

// A slot holds a packet that has arrived after a gap, or stands for a missing one.
type slot struct {
	payload  []byte
	deadline time.Time // when a missing packet is dropped; zero for one that has arrived
}

func (s slot) isMissing() bool { return !s.deadline.IsZero() }

type sentACK struct {
	number uint32
	at     time.Time
}

func newReceiver(c *Conn) *receiver { return &receiver{Conn: c, next: c.peer.firstSeq} }

// Receive waits for data, and reads it into b. It returns all that has arrived before it returns an error.
func (c *Conn) Receive(ctx context.Context, b []byte) (n int, err error) {
	r := c.half.(*receiver)
	err = c.await(ctx, func() bool {
		if c.err != nil {
			r.deliver(time.Now().Add(c.peer.latency))
		}
		n, err = r.ready.Read(b)
		return err != io.EOF
	})
	return n, err
}

func (r *receiver) handle(p packet.Packet, now time.Time) {
	switch h := p.Header(); {
	case !h.IsControlPacket:
		if r.keys.decrypt(p) {
			r.receive(h, p.Data(), now)
		}
	case h.ControlType == packet.CTRLTYPE_ACKACK:
		r.measureRTT(h.TypeSpecific, now)
	case h.ControlType == packet.CTRLTYPE_USER && h.SubType == packet.EXTTYPE_KMREQ:
		if r.keys != nil && r.keys.learn(p.Data(), now) {
			r.sendControl(packet.PacketHeader{ControlType: h.ControlType, SubType: packet.EXTTYPE_KMRSP}, p.Data())
		}
	}
}

func (r *receiver) receive(h *packet.PacketHeader, payload []byte, now time.Time) {
	if r.hasNews = true; h.RetransmittedPacketFlag {
		r.stats.Retransmitted++
	}
	seq := h.PacketSequenceNumber.Val()
	if seqDiff(seq, r.next) >= window {
		r.restartAt(seq, now)
	}
	switch i := seqDiff(seq, r.next); {
	case i < 0, i < len(r.pending) && !r.pending[i].isMissing():
		return
	case i == 0 && len(r.pending) == 0:
		r.next++
		r.output(payload)
	case i < len(r.pending):
		r.pending[i] = slot{payload: bytes.Clone(payload)}
		r.deliver(now)
	default:
		from := len(r.pending)
		for range i - from {
			r.pending = append(r.pending, slot{deadline: now.Add(r.peer.latency)})
		}
		r.pending = append(r.pending, slot{payload: bytes.Clone(payload)})
		r.stats.Lost += uint64(i - from)
		r.reportLosses(from)
	}
	r.stats.Packets++
}

// restartAt gives up all packets before seq, which is beyond the window.
func (r *receiver) restartAt(seq uint32, now time.Time) {
	r.deliver(now.Add(r.peer.latency))
	skipped := uint64(seqDiff(seq, r.next))
	r.stats.Lost += skipped
	r.stats.Dropped += skipped
	r.next = seq
}

// deliver outputs the pending packets up to the first missing one whose deadline is after now.
func (r *receiver) deliver(now time.Time) {
	for len(r.pending) > 0 && !r.pending[0].deadline.After(now) {
		if s := r.pending[0]; s.isMissing() {
			r.stats.Dropped++
		} else {
			r.output(s.payload)
		}
		r.pending[0] = slot{}
		r.pending, r.next, r.hasNews = r.pending[1:], r.next+1, true
	}
}

func (r *receiver) output(payload []byte) {
	if r.ready.Len()+len(payload) > maxBuffered {
		r.stats.Dropped++
		return
	}
	r.ready.Write(payload)
	r.notify()
}

func (r *receiver) tick(now time.Time) {
	if r.deliver(now); r.hasNews {
		r.acknowledge(now)
	}
	// libsrt retransmits a packet once per round trip at most, and only on a report. Frequent reports keep the loss of
	// one from costing a round trip.
	if len(r.pending) > 0 && now.Sub(r.lastNAK) >= max(minNAKInterval, r.stats.RTT/4) {
		r.lastNAK = now
		r.reportLosses(0)
	}
}

// reportLosses sends a NAK for the missing packets from index from on. The oldest go first if not all fit.
func (r *receiver) reportLosses(from int) {
	var nak packet.CIFNAK
	for i := from; i < len(r.pending); i++ {
		if first := i; r.pending[i].isMissing() {
			for r.pending[i+1].isMissing() {
				i++
			}
			nak.LostPacketSequenceNumber = append(nak.LostPacketSequenceNumber,
				wrap(r.next+uint32(first)), wrap(r.next+uint32(i)))
		}
	}
	if len(nak.LostPacketSequenceNumber) > 0 {
		r.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_NAK}, encode(&nak))
	}
}

func (r *receiver) acknowledge(now time.Time) {
	r.hasNews, r.lastACK = false, r.lastACK%packet.MAX_SEQUENCENUMBER+1
	r.acks[int(r.lastACK)%len(r.acks)] = sentACK{r.lastACK, now}
	r.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_ACK, TypeSpecific: r.lastACK}, encode(&packet.CIFACK{
		LastACKPacketSequenceNumber: wrap(r.next), AvailableBufferSize: window,
		RTT: uint32(r.stats.RTT.Microseconds()), RTTVar: uint32(r.rttVar.Microseconds()),
	}))
}

// measureRTT takes a sample from the ACKACK for an ACK (§4.10).
func (r *receiver) measureRTT(number uint32, now time.Time) {
	ack := &r.acks[number%uint32(len(r.acks))]
	if ack.number != number || number == 0 {
		return
	}
	sample := min(now.Sub(ack.at), maxRTT)
	if ack.number = 0; !r.hasRTT {
		r.hasRTT, r.stats.RTT, r.rttVar = true, sample, sample/2
	}
	r.rttVar += ((sample - r.stats.RTT).Abs() - r.rttVar) / 4
	r.stats.RTT += (sample - r.stats.RTT) / 8
}
