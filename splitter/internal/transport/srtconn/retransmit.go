package srtconn

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/datarhei/gosrt/packet"

	"weir/proxy/sys/poison"
)

const (
	// minRetention is the shortest time for which a packet is kept (§4.6).
	minRetention = time.Second
	// slowNAKPeriod is the start of a connection, in which libsrt takes up to 300 ms to repeat a loss report.
	slowNAKPeriod = time.Second
	// maxCredit is how many retransmissions a sender can save up.
	maxCredit = 2048
	// congestedShare is the share of the stream's rate that may be retransmitted on a congested link in any case.
	congestedShare = 0.35
	// retransmittedFlag is in the fifth byte of a data packet (§3.1).
	retransmittedFlag = 1 << 2
)

// A sentPacket is kept until it is acknowledged, or expires.
type sentPacket struct {
	datagram    []byte
	first, last time.Time // when it was sent
	isLost      bool      // it has been reported
	isRequested bool      // it is to be retransmitted
	isDoubled   bool      // it has had its second copy
}

func (s *sender) handleNAK(body []byte, now time.Time) {
	var nak packet.CIFNAK
	if nak.Unmarshal(body) != nil {
		return
	}
	// Only overlapping ranges exceed the budget. They would hold up the reader of a shared socket.
	for ends, budget := nak.LostPacketSequenceNumber, len(s.sent); len(ends) > 0 && budget >= 0; ends = ends[2:] {
		budget -= s.request(ends[0].Val(), ends[1].Val(), now)
	}
	s.lastLoss = now
	s.retransmit(now)
	s.schedule(nextTick(now, tickInterval))
}

// request marks a range of packets for retransmission, and returns how many sent packets the range has. It ignores a
// report that the peer has sent before the last copy could arrive.
func (s *sender) request(first, last uint32, now time.Time) int {
	from, to := seqDiff(first, s.first), min(seqDiff(last, s.first)+1, len(s.sent))
	isForgotten := from < 0 && from < to
	if isForgotten && s.peer.canDrop && s.credit > 0 { // §3.2.9
		s.credit--
		body := binary.BigEndian.AppendUint32(nil, first)
		body = binary.BigEndian.AppendUint32(body, wrap(s.first+uint32(min(to, 0)-1)).Val())
		s.sendControl(packet.PacketHeader{ControlType: packet.CRTLTYPE_DROPREQ}, body)
	}
	inFlight := max(s.rtt.floor(), tickInterval)
	if s.isCongested() {
		inFlight = s.rtt.mean
	}
	for i := max(from, 0); i < to; i++ {
		p := &s.sent[i]
		if !p.isLost {
			s.stats.Lost++
		} else if now.Sub(p.last) < inFlight {
			continue
		}
		p.isLost, p.isRequested, s.hasRequests = true, true, true
	}
	return max(0, to-max(from, 0))
}

// rto returns how long the ACK for a packet may take (§4.8.2).
func (s *sender) rto() time.Duration { return s.rtt.limit() + 2*tickInterval }

// requestOverdue marks the packets whose loss the peer does not report.
func (s *sender) requestOverdue(now time.Time) {
	if len(s.sent) == 0 {
		return
	}
	request := func(p *sentPacket, timeout time.Duration) {
		if now.Sub(p.last) > timeout {
			p.isRequested, s.hasRequests = true, true
		}
	}
	// The peer cannot notice the loss of the last packet. Up to 1.5.2, libsrt also discards packets without an ACK when
	// its buffer is full, and does not announce that it has room again.
	if s.queued == 0 || s.isBlocked() {
		request(&s.sent[len(s.sent)-1], s.rto()+quietInterval)
	}
	// The first packet is missing for certain. The others may only be waiting for it, so they get time for its repair.
	if !s.peer.repeatsNAKs || now.Sub(s.since) < slowNAKPeriod {
		request(&s.sent[0], s.rto())
	}
	if s.peer.repeatsNAKs {
		return
	}
	for i := range s.sent {
		request(&s.sent[i], max(2*s.rto(), s.peer.latency/3))
	}
}

// timeLeft returns how long a retransmission of sent[i] can still reach the peer in time, which is until the next
// packet is due there.
func (s *sender) timeLeft(i int, now time.Time) time.Duration {
	if !s.peer.canDrop || i == len(s.sent)-1 {
		return math.MaxInt64
	}
	left := s.peer.latency - now.Sub(s.sent[i+1].first)
	if s.isCongested() { // a late copy would displace a packet that is in time, so the estimate has a margin
		return left - (s.rtt.mean - s.rtt.least) - (s.rtt.floor() - s.rtt.least)
	}
	return left + tickInterval
}

// retransmitLimit returns how many packets may be retransmitted now. On a congested link, more than it has room for
// would only displace others, at random.
func (s *sender) retransmitLimit(now time.Time) int {
	limit := min(s.credit, s.peak(tickInterval))
	perSecond := max(s.capacity-s.rate, congestedShare*s.rate, 1/quietInterval.Seconds())
	s.spare = min(max(s.spare, 0)+perSecond*now.Sub(s.spareAt).Seconds(), 1+perSecond*tickInterval.Seconds())
	s.spareAt = now
	if s.isCongested() {
		return min(limit, int(s.spare))
	}
	return limit
}

// retransmit sends the oldest of the requested packets.
func (s *sender) retransmit(now time.Time) {
	if !s.hasRequests {
		return
	}
	var datagrams [][]byte
	limit, left := s.retransmitLimit(now), 0
	for i := range s.sent {
		p := &s.sent[i]
		if !p.isRequested {
			continue
		}
		timeLeft := s.timeLeft(i, now)
		switch {
		case timeLeft < 0:
			p.isRequested = false
			if p.isLost && !p.isDoubled {
				s.warn(ErrTooLate)
			}
		case len(datagrams) == limit, p.last.Equal(now):
			left++
		default:
			// If no later report could be answered in time, a second copy follows with the next tick.
			isLastChance := timeLeft < s.rto()+max(minNAKInterval+tickInterval, s.rtt.mean/2)
			p.isRequested = isLastChance && p.isLost && !p.isDoubled && !s.isCongested()
			if p.isRequested {
				p.isDoubled = true
				left++
			}
			p.last = now
			p.datagram[4] |= retransmittedFlag
			datagrams = append(datagrams, p.datagram)
		}
	}
	s.hasRequests = left > 0
	s.credit -= len(datagrams)
	s.spare -= float64(len(datagrams))
	s.stats.Retransmitted += uint64(len(datagrams))
	s.send(datagrams...)
}

// expire forgets the packets that are too old to be of use, unless the peer waits for every packet.
func (s *sender) expire(now time.Time) {
	retention := max(minRetention, s.peer.latency) + s.rto()
	for s.peer.canDrop && len(s.sent) > 0 && now.Sub(s.sent[0].first) > retention {
		s.forget(1)
		s.drop(1, ErrTooLate)
	}
}

// forget removes the oldest n sent packets.
func (s *sender) forget(n int) {
	for _, p := range s.sent[:n] {
		poison.Fill(p.datagram)
		datagramPool.Put((*datagramBuffer)(p.datagram[:cap(p.datagram)]))
	}
	clear(s.sent[:n])
	s.sent, s.first = s.sent[n:], s.first+uint32(n)
}
