package webrtc

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/pion/rtcp"
	pionrtp "github.com/pion/rtp"
)

// twccURI names the header extension of transport-wide congestion control, and is the address of its specification.
const twccURI = "http://www.ietf.org/id/draft-holmer-rmcat-transport-wide-cc-extensions-01"

const (
	// twccInterval is the least time between two reports. They are sent at the next feedbackInterval.
	twccInterval = 50 * time.Millisecond
	// maxArrivals is how many sequence numbers one report covers, so that it fits into a datagram.
	maxArrivals = 480
	// arrivalTick is the unit of arrival times.
	arrivalTick = 250 * time.Microsecond
)

// An arrivalLog records when the packets of a publisher arrive. From its reports a browser sees that a queue grows,
// and lowers its bitrate before packets are lost. It does no I/O, and is not safe for concurrent use.
type arrivalLog struct {
	extension uint8 // ID of the header extension; 0 if the peer has none

	header   pionrtp.Header // of the last packet
	start    time.Time      // zero before the first packet
	base     uint16         // transport-wide sequence number of ticks[0]
	ticks    []int64        // since start, plus 1; 0 for a missing packet
	reports  uint8
	reportAt time.Time
}

// add records an authentic RTP packet. One that has already been reported as missing stays so.
func (l *arrivalLog) add(pkt []byte, at time.Time) {
	if _, err := l.header.Unmarshal(pkt); err != nil || l.extension == 0 {
		return
	}
	number := l.header.GetExtension(l.extension)
	if len(number) < 2 {
		return
	}
	seq := binary.BigEndian.Uint16(number)
	if l.start.IsZero() {
		l.start, l.base = at, seq
	}
	i := int(int16(seq - l.base))
	if i <= -maxArrivals || i >= maxArrivals { // after an outage
		l.base, l.ticks, i = seq, l.ticks[:0], 0
	}
	if i >= 0 {
		l.ticks = append(l.ticks, make([]int64, max(i+1-len(l.ticks), 0))...)
		l.ticks[i] = 1 + int64(at.Sub(l.start)/arrivalTick)
	}
}

// report returns the arrivals since the last report, or nil if there are none or it is too soon.
func (l *arrivalLog) report(now time.Time) rtcp.Packet {
	first := slices.IndexFunc(l.ticks, func(tick int64) bool { return tick != 0 })
	if first < 0 || now.Before(l.reportAt) {
		return nil
	}
	const ticksPerReference = 256
	reference := l.ticks[first] / ticksPerReference
	b := []byte{0x80 | rtcp.FormatTCC, byte(rtcp.TypeTransportSpecificFeedback), 0, 0}
	for _, word := range []uint32{
		feedbackSSRC, l.header.SSRC,
		uint32(l.base)<<16 | uint32(len(l.ticks)),
		uint32(reference)<<8 | uint32(l.reports),
	} {
		b = binary.BigEndian.AppendUint32(b, word)
	}
	b = appendArrivals(b, l.ticks, reference*ticksPerReference)
	b = append(b, make([]byte, -len(b)&3)...)
	binary.BigEndian.PutUint16(b[2:], uint16(len(b)/4-1))
	l.base, l.ticks = l.base+uint16(len(l.ticks)), l.ticks[:0]
	l.reports, l.reportAt = l.reports+1, now.Add(twccInterval)
	return new(rtcp.RawPacket(b))
}

// appendArrivals appends status vector chunks of seven symbols each, and then the receive deltas (§3.1.4, §3.1.5).
func appendArrivals(b []byte, ticks []int64, previous int64) []byte {
	var deltas []byte
	for group := range slices.Chunk(ticks, 7) {
		chunk := uint16(0xc000)
		for i, tick := range group {
			if tick == 0 {
				continue
			}
			symbol, delta := rtcp.TypeTCCPacketReceivedSmallDelta, min(max(tick-previous, -1<<15), 1<<15-1)
			if delta < 0 || delta > 255 {
				symbol, deltas = rtcp.TypeTCCPacketReceivedLargeDelta, append(deltas, byte(delta>>8))
			}
			chunk, deltas, previous = chunk|symbol<<(12-2*i), append(deltas, byte(delta)), previous+delta
		}
		b = binary.BigEndian.AppendUint16(b, chunk)
	}
	return append(b, deltas...)
}
