package rtp

import "time"

// Span is how long ticks last, of which a clock has so many a second. It is right for days of them.
func Duration[R int | int64](ticks int64, rate R) time.Duration {
	r := int64(rate)
	return time.Duration(ticks/r)*time.Second + time.Duration(ticks%r)*time.Second/time.Duration(r)
}

// Ticks is the opposite, rounded.
func Ticks(d time.Duration, rate int) int64 {
	r := int64(rate)
	return int64(d/time.Second)*r + (int64(d%time.Second)*r+int64(time.Second)/2)/int64(time.Second)
}
