package playout

import (
	"time"

	"weir/proxy/rtp"
)

// TimestampAt returns the RTP timestamp of a wall-clock time. It is the same for every asset and every viewer.
func TimestampAt(at time.Time, rate int) uint32 {
	return uint32(rtp.Ticks(time.Duration(at.UnixNano()), rate))
}

// TimeOfTimestamp is the inverse of TimestampAt. It returns the matching time closest to near.
func TimeOfTimestamp(ts uint32, rate int, near time.Time) time.Time {
	off := int64(int32(ts - TimestampAt(near, rate)))
	return near.Add(time.Duration(off * int64(time.Second) / int64(rate)))
}
