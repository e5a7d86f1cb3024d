// Package frames converts between RTP packets and video and audio frames, and derives the frames' PTS and DTS.
//
//	RTP ──► Reader ──► VideoDepacketizer ──► media.Frame ──► sinks
//	              └──► AudioDepacketizer ──┘
//
// Packetizer does the reverse. Each track needs its own value, and none is safe for concurrent use. The package decodes
// nothing and knows no containers. AV1, VP9 and LATM go through gortsplib's depacketizers. The other codecs do not,
// because those allocate per packet and reject what many cameras send.
//
// Video is H.264, H.265, AV1, VP9 or, for MPEG-TS output, MPEG-2. Audio is AAC, MPEG audio, AC-3, E-AC-3, Opus or
// G.711.
package frames

import (
	"strconv"
)

// TimelineStart is the earliest PTS, in ticks. It leaves room for a DTS that precedes the first PTS.
const TimelineStart = 1 << 20

// A TimestampUnwrapper extends wrapping 32-bit RTP timestamps to 64-bit times. The zero value is ready to use.
type TimestampUnwrapper struct {
	Last uint32 // the highest RTP timestamp so far
	At   int64  // its time, in ticks

	started bool
}

// Unwrap returns the time of a timestamp that is within 2^31 ticks of Last.
func (t *TimestampUnwrapper) Unwrap(ts uint32) int64 { return t.At + int64(int32(ts-t.Last)) }

// Advance returns the time of the next timestamp, and moves the timeline to it if it is the highest so far. contiguous
// is false for the first timestamp, and for one more than limit ticks ahead. A step back of over 10 s counts as a clock
// reset: it is not contiguous, and time continues one second later.
func (t *TimestampUnwrapper) Advance(ts uint32, rate int, limit int64) (at int64, contiguous bool) {
	if !t.started {
		t.started, t.Last, t.At = true, ts, TimelineStart
		return t.At, false
	}
	if at = t.Unwrap(ts); at < t.At-10*int64(rate) {
		t.Last, t.At = ts, t.At+int64(rate)
		return t.At, false
	}
	contiguous = at <= t.At+limit
	if at > t.At {
		t.Last, t.At = ts, at
	}
	return at, contiguous
}

func atoi(s string) int {
	n, _ := strconv.Atoi(s) // a missing or invalid value is 0
	return n
}
