package srtconn

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/datarhei/gosrt/packet"
)

const (
	tsPacketSize = 188
	// maxPayload is seven TS packets, the most that players with default settings take.
	maxPayload = 7 * tsPacketSize
	// overhead is the size of the IPv6, UDP and SRT headers.
	overhead = 40 + 8 + headerSize
	// peakPackets is the most packets per tick, or 34 Mbit/s, unless the stream needs more. A receiver's socket holds
	// about 90 with the default net.core.rmem_max.
	peakPackets = 32
	// smoothing is the mean time that a packet waits in the queue, which evens out the frames.
	smoothing = 100 * time.Millisecond
	// maxQueueDelay is how long the queue may get before the rate exceeds the peak.
	maxQueueDelay = 500 * time.Millisecond
	// quietInterval replaces tickInterval while the link is clean. Each burst costs a send, an ACK and an ACKACK.
	quietInterval = 3 * tickInterval
	// lanInterval replaces it up to an RTT of maxLANRTT, which any queue soon exceeds. Farther links do not get such
	// bursts: they would overflow a link that narrows before the peer's reports can show that.
	lanInterval = 6 * tickInterval
	maxLANRTT   = 5 * time.Millisecond
	// lossTTL is how long after a loss report a link counts as clean again.
	lossTTL = 10 * time.Second
)

var errBufferFull = fmt.Errorf("the peer's buffer stays full: %w", os.ErrDeadlineExceeded)

// A datagramBuffer holds a data packet until the sender forgets it.
type datagramBuffer [headerSize + maxPayload]byte

var datagramPool = sync.Pool{New: func() any { return new(datagramBuffer) }}

// A sender paces what Send has queued, and retransmits what the peer has lost. It stamps each packet with the time of
// sending, so that time in the queue does not count against the latency.
type sender struct {
	*Conn
	since       time.Time // when it was connected
	queue       [][]byte  // not sent yet
	queued      int       // bytes in queue
	payloadSize int       // of a full packet
	rate        float64   // of new packets per second, on average

	first        uint32       // the sequence number of sent[0]
	sent         []sentPacket // not acknowledged yet
	message      uint32       // the last message number
	room         int          // in the peer's buffer, in packets
	blockedSince time.Time    // zero unless room has held packets back

	lastLoss    time.Time // when the peer last reported one
	hasRequests bool      // a packet in sent may have isRequested set
	capacity    float64   // of the link in packets per second, as the peer estimates it
	spare       float64   // how many retransmissions a congested link has room for, at spareAt
	spareAt     time.Time
	// credit is how many packets may be retransmitted. Each new packet earns one, so that neither a congested link nor
	// false loss reports can more than double the bit rate.
	credit int
}

func newSender(c *Conn) *sender {
	size := min(maxPayload, (c.peer.mtu-overhead)/tsPacketSize*tsPacketSize)
	return &sender{
		Conn: c, since: time.Now(), payloadSize: size, first: c.peer.firstSeq, room: c.peer.window, credit: maxCredit,
	}
}

// Send queues b, which may have any size and must never be modified. It blocks while the queue or the peer's buffer is
// full.
func (c *Conn) Send(ctx context.Context, b []byte) error {
	s := c.half.(*sender)
	return c.await(ctx, func() bool {
		if c.err != nil || s.queued >= maxBuffered || s.isBlocked() {
			return false
		}
		if len(b) > 0 {
			s.queue, s.queued = append(s.queue, b), s.queued+len(b)
			now := time.Now()
			s.schedule(nextTick(now, s.interval(now)))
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

// A Headroom says how much more a sender's link and its peer could take.
type Headroom int

// The values of Headroom.
const (
	HeadroomUnknown Headroom = iota
	HeadroomNone             // packets queue up on the link
	HeadroomAmple            // twice the rate would fit
)

// Headroom returns the estimate of a sender.
func (c *Conn) Headroom() Headroom {
	const minCapacity = 2000 // libsrt reports 1000 until it has measured, which takes about 200 packets
	s := c.half.(*sender)
	c.mu.Lock()
	defer c.mu.Unlock()
	rate := max(s.rate, float64(s.queued/s.payloadSize)/smoothing.Seconds()) // the average lags at the start
	isFast := s.capacity > max(minCapacity, 4*rate) || s.rtt.mean < maxLANRTT
	hasBuffer := s.room > s.peer.window*3/4
	switch {
	case s.isCongested():
		return HeadroomNone
	case isFast && hasBuffer && time.Since(s.lastLoss) > lossTTL:
		return HeadroomAmple
	}
	return HeadroomUnknown
}

// isCongested takes a longer RTT for jitter if the link has ample capacity.
func (s *sender) isCongested() bool {
	return s.rtt.mean > s.rtt.least+congestionDelay && s.capacity < 2*s.rate
}

func (s *sender) isBlocked() bool { return !s.blockedSince.IsZero() }

func (s *sender) tick(now time.Time) (next time.Time) {
	defer s.notify()
	s.expire(now)
	s.requestOverdue(now)
	s.retransmit(now)
	s.sendShare(now)
	if km := s.keys.announcement(cmp.Or(s.cfg.KeyLifetime, 1<<24), now); km != nil {
		s.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_USER, SubType: packet.EXTTYPE_KMREQ}, km)
	}
	if s.queued == 0 && len(s.sent) == 0 {
		return time.Time{}
	}
	return nextTick(now, s.interval(now))
}

// interval returns the time between two bursts. They are long apart only while that keeps them small.
func (s *sender) interval(now time.Time) time.Duration {
	canWait := s.rtt.mean < maxLANRTT && s.peer.latency >= 2*lanInterval
	switch {
	case now.Sub(s.lastLoss) < lossTTL, s.share(quietInterval) > peakPackets:
		return tickInterval
	case canWait && s.share(lanInterval) <= peakPackets:
		return lanInterval
	}
	return quietInterval
}

// peak returns the most packets to send in an interval.
func (s *sender) peak(interval time.Duration) int {
	return max(peakPackets*int(interval/tickInterval), int(2*s.rate*interval.Seconds()))
}

// share returns how many of the queued packets to send in an interval.
func (s *sender) share(interval time.Duration) int {
	queued := time.Duration((s.queued + s.payloadSize - 1) / s.payloadSize)
	even, least := int((queued*interval+smoothing-1)/smoothing), int(queued*interval/maxQueueDelay)
	return min(even, max(s.peak(interval), least))
}

func (s *sender) sendShare(now time.Time) {
	interval := s.interval(now)
	n, room := s.share(interval), max(0, s.room-len(s.sent))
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
	s.rate += float64(len(datagrams)) - s.rate*interval.Seconds()
	s.credit = min(s.credit+n, maxCredit) // also while it is blocked, or it could never fill the peer's gaps
	s.send(datagrams...)
}

// nextDatagram takes one payload from the queue, and returns its data packet (§3.1).
func (s *sender) nextDatagram() []byte {
	const maxMessage, soloFlags, keyShift = 1<<26 - 1, 3 << 30, 27
	b := datagramPool.Get().(*datagramBuffer)[:headerSize]
	for end := headerSize + s.payloadSize; len(b) < end && len(s.queue) > 0; {
		n := min(len(s.queue[0]), end-len(b))
		b = append(b, s.queue[0][:n]...)
		if s.queue[0] = s.queue[0][n:]; len(s.queue[0]) == 0 {
			s.queue[0] = nil
			s.queue = s.queue[1:]
		}
	}
	s.queued -= len(b) - headerSize
	s.message = s.message%maxMessage + 1
	seq := wrap(s.first + uint32(len(s.sent))).Val()
	key := s.keys.encrypt(b[headerSize:], seq)
	for i, w := range [...]uint32{seq, soloFlags | key.Val()<<keyShift | s.message, timestamp(s.start), s.peer.id} {
		binary.BigEndian.PutUint32(b[4*i:], w)
	}
	return b
}

func (s *sender) handle(p packet.Packet, now time.Time) {
	switch h := p.Header(); {
	case !h.IsControlPacket:
		s.warn(ErrNotReceiving)
	case h.ControlType == packet.CTRLTYPE_ACK:
		s.handleACK(h.TypeSpecific, p.Data(), now)
	case h.ControlType == packet.CTRLTYPE_NAK:
		s.handleNAK(p.Data(), now)
	case h.ControlType == packet.CTRLTYPE_USER && h.SubType == packet.EXTTYPE_KMRSP:
		s.keys.confirm(p.Data())
	}
}

// handleACK takes an ACK of any length (§3.2.4), where package packet takes only three.
func (s *sender) handleACK(number uint32, body []byte, now time.Time) {
	if len(body) < 4 {
		return
	}
	n := seqDiff(word(body, 0), s.first)
	// libsrt acknowledges the first packet of a burst at once, and the rest a tick later. On a LAN, one ACKACK gives it
	// enough samples of the RTT.
	isSuperseded := s.isWithinBurst(n) && s.interval(now) == lanInterval
	if n > 0 && n <= len(s.sent) {
		s.forget(n)
	}
	if len(body) >= 16 {
		s.rtt.set(time.Duration(word(body, 1))*time.Microsecond, time.Duration(word(body, 2))*time.Microsecond)
		s.room = int(min(word(body, 3), window))
	}
	if len(body) >= 16 && !isSuperseded {
		s.sendControl(packet.PacketHeader{ControlType: packet.CTRLTYPE_ACKACK, TypeSpecific: number}, nil)
	}
	if len(body) >= 24 {
		s.capacity = float64(word(body, 5))
	}
}

// isWithinBurst reports whether sent[i] was sent together with the packet before it.
func (s *sender) isWithinBurst(i int) bool {
	return i > 0 && i < len(s.sent) && s.sent[i].first.Equal(s.sent[i-1].first)
}
