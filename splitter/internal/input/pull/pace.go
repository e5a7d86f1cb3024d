package pull

import (
	"time"

	"weir/proxy/format/rtp"
)

// paceInterval is the shortest time over which a source's timestamps are compared with the clock.
const paceInterval = 400 * time.Millisecond

// A paceMeter finds out whether one track arrives in real time. Arrival times alone cannot show that early, because a
// burst on a narrow link looks the same, and is followed by seconds of silence.
type paceMeter struct {
	since     time.Time // the start of the current interval
	timestamp uint32    // of the packet that arrived then
}

// observe reports whether pkt ends an interval in which the media has advanced about as fast as the clock.
func (m *paceMeter) observe(pkt []byte, clockRate int, now time.Time) (isRealTime bool) {
	const headerSize = 12
	elapsed := now.Sub(m.since)
	if elapsed < paceInterval || len(pkt) < headerSize || clockRate <= 0 {
		return false
	}
	advance := rtp.Duration(int64(int32(rtp.Timestamp(pkt)-m.timestamp)), clockRate)
	m.since, m.timestamp = now, rtp.Timestamp(pkt)
	return (advance - elapsed).Abs() <= elapsed/4
}
