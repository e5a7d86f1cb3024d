package webrtc

import (
	"encoding/binary"
	"time"

	"github.com/pion/rtcp"

	"weir/proxy/format/rtp"
)

const (
	// maxHeld is how many packets may wait for a missing one.
	maxHeld = 1024
	// How long they wait. Audio is not requested again, and only has to be put in order.
	videoHoldTimeout = 500 * time.Millisecond
	audioHoldTimeout = 40 * time.Millisecond
	// nackInterval is how soon a missing packet is requested again. It doubles each time, because on a congested line
	// the retransmissions would cause further loss.
	nackInterval = 50 * time.Millisecond
	// maxNACKs is the most packets in one request.
	maxNACKs = 256
)

// A receiver puts the packets of one published track in order, and keeps what feedback needs. Unlike rtp.ReorderBuffer,
// it waits long enough for retransmissions. It does no I/O, and is not safe for concurrent use.
type receiver struct {
	payloadType uint8
	offeredSSRC *uint32 // nil if the payload type identifies the track
	clockRate   int
	holdTimeout time.Duration
	deliver     func(pkt []byte)

	isStarted bool
	ssrc      uint32
	next, end int64            // extended sequence numbers: the first that is not delivered, and the highest plus 1
	held      map[int64][]byte // packets from next on
	missing   map[int64]gap    // the other numbers below end
	padding   uint16           // packets without payload, which take no sequence number in the output

	lost          int // packets given up; the caller resets it
	late, allLate int // packets that did not come in order: since the last report, and in all
	reportedEnd   int64
	jitter        float64 // in ticks
	transit       uint32
	lastReport    uint32 // the compact NTP time of the last sender report
	lastReportAt  time.Time
}

// A gap is a missing packet.
type gap struct {
	since, requested time.Time
	wait             time.Duration // from requested until the next request
}

// accepts reports whether an RTP packet belongs to the track.
func (r *receiver) accepts(pkt []byte) bool {
	return pkt[1]&0x7f == r.payloadType && (r.offeredSSRC == nil || *r.offeredSSRC == rtp.SSRC(pkt))
}

// push takes an authentic packet, and retains it.
func (r *receiver) push(pkt []byte, now time.Time) {
	if !r.isStarted {
		first := int64(rtp.Seq(pkt))
		r.isStarted, r.ssrc, r.next, r.end, r.reportedEnd = true, rtp.SSRC(pkt), first, first, first
		r.held, r.missing = map[int64][]byte{}, map[int64]gap{}
		r.transit = r.transitOf(pkt, now)
	}
	seq := r.end + int64(int16(rtp.Seq(pkt)-uint16(r.end)))
	if rtp.SSRC(pkt) != r.ssrc || seq < r.next {
		return
	}
	if seq >= r.end {
		r.extend(seq, now)
		transit := r.transitOf(pkt, now) // RFC 3550 §A.8
		d := float64(int32(transit - r.transit))
		r.jitter, r.transit = r.jitter+(max(d, -d)-r.jitter)/16, transit
	}
	delete(r.missing, seq)
	r.held[seq] = pkt
	r.release(now)
}

func (r *receiver) transitOf(pkt []byte, now time.Time) uint32 {
	return uint32(now.UnixMilli()*int64(r.clockRate)/1000) - rtp.Timestamp(pkt)
}

// extend makes seq the highest number, and notes those before it as missing.
func (r *receiver) extend(seq int64, now time.Time) {
	r.late += int(seq - r.end)
	for r.next < r.end && seq-r.next >= maxHeld {
		r.pop()
	}
	if seq-r.next >= maxHeld {
		r.lost, r.next, r.end = r.lost+int(seq-r.next), seq, seq
	}
	for ; r.end < seq; r.end++ {
		r.missing[r.end] = gap{since: now}
	}
	r.end++
}

// release delivers the packets that are in order, or have waited long enough.
func (r *receiver) release(now time.Time) {
	for r.next < r.end && (r.held[r.next] != nil || now.Sub(r.missing[r.next].since) >= r.holdTimeout) {
		r.pop()
	}
}

// pop delivers the next packet without its CSRCs, header extensions and padding, or gives it up.
func (r *receiver) pop() {
	pkt := r.held[r.next]
	delete(r.held, r.next)
	delete(r.missing, r.next)
	r.next++
	if pkt == nil {
		r.lost++
		return
	}
	payload := rtp.Payload(pkt)
	if len(payload) == 0 {
		r.padding++
		return
	}
	pkt = append(pkt[:rtp.HeaderLen], payload...)
	pkt[0] = 0x80
	binary.BigEndian.PutUint16(pkt[2:], rtp.Seq(pkt)-r.padding)
	r.deliver(pkt)
}

// nacks returns the missing packets that are due to be requested.
func (r *receiver) nacks(now time.Time) (due []uint16) {
	for seq := r.next; seq < r.end && len(due) < maxNACKs; seq++ {
		if g, ok := r.missing[seq]; ok && now.Sub(g.requested) >= g.wait {
			r.missing[seq], due = gap{g.since, now, max(2*g.wait, nackInterval)}, append(due, uint16(seq))
		}
	}
	return due
}

// report returns a report block (RFC 3550 §6.4.1). Packets that had to be retransmitted count as lost, so that the
// sender's congestion control sees the real loss.
func (r *receiver) report(now time.Time) rtcp.ReceptionReport {
	r.allLate += r.late
	block := rtcp.ReceptionReport{
		SSRC: r.ssrc, LastSequenceNumber: uint32(r.end - 1), Jitter: uint32(r.jitter),
		FractionLost: uint8(min(int64(r.late)<<8/max(r.end-r.reportedEnd, 1), 255)),
		TotalLost:    uint32(min(r.allLate, 1<<23-1)),
	}
	if r.lastReport != 0 {
		block.LastSenderReport, block.Delay = r.lastReport, uint32(now.Sub(r.lastReportAt).Seconds()*65536)
	}
	r.late, r.reportedEnd = 0, r.end
	return block
}
