package playout

import "time"

// Stamp is the time stamp that a track has at a moment. All reels have the same ones, whoever plays them.
func TimestampAt(at time.Time, rate int) uint32 { return ticks(time.Duration(at.UnixNano()), rate) }

// Moment is the inverse of Stamp, for a moment near another one.
func TimeOfTimestamp(ts uint32, rate int, near time.Time) time.Time {
	off := int64(int32(ts - TimestampAt(near, rate)))
	return near.Add(time.Duration(off * int64(time.Second) / int64(rate)))
}

// ticks are those of a time, rounded.
func ticks(d time.Duration, rate int) uint32 {
	r := int64(rate)
	return uint32(int64(d/time.Second)*r + (int64(d%time.Second)*r+int64(time.Second)/2)/int64(time.Second))
}
