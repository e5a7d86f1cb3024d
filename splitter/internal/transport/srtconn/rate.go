package srtconn

import (
	"slices"
	"time"
)

const (
	// rateInterval is the time over which a rateMeter averages. It is shorter for the first result.
	rateInterval = time.Second
	// pairSpacing is the distance in sequence numbers between the packets that senders follow at once with the next.
	pairSpacing = 16
	// fullPayload is the size of the packets in which a link's capacity is stated.
	fullPayload = 1456
)

// A rateMeter measures what a full ACK reports (§3.2.4). Adaptive encoders choose their bit rate by it.
type rateMeter struct {
	packetRate, byteRate uint32 // per second

	since          time.Time
	packets, bytes int // since then

	lastSeq uint32
	lastAt  time.Time
	pairs   []time.Duration // the latest times between the packets of a pair, which the bottleneck has spread
}

func (m *rateMeter) observe(seq uint32, size int, now time.Time) {
	const keptPairs = 16
	isPair := seq%pairSpacing == 1 && seq == m.lastSeq+1
	if isPair && size > 0 {
		gap := max(now.Sub(m.lastAt), time.Microsecond) * fullPayload / time.Duration(size)
		m.pairs = append(m.pairs[max(0, len(m.pairs)+1-keptPairs):], gap)
	}
	m.lastSeq, m.lastAt = seq, now
	if m.since.IsZero() {
		m.since = now
	}
	elapsed := now.Sub(m.since)
	isFirst := m.packetRate == 0 && elapsed >= rateInterval/10
	if isFirst || elapsed >= rateInterval {
		m.packetRate = uint32(float64(m.packets) / elapsed.Seconds())
		m.byteRate = uint32(float64(m.bytes) / elapsed.Seconds())
		m.since, m.packets, m.bytes = now, 0, 0
	}
	m.packets++
	m.bytes += size
}

// capacity returns the packets per second that the link can carry, by the median pair.
func (m *rateMeter) capacity() uint32 {
	if len(m.pairs) == 0 {
		return m.packetRate
	}
	median := slices.Sorted(slices.Values(m.pairs))[len(m.pairs)/2]
	return max(uint32(time.Second/median), m.byteRate/fullPayload)
}
