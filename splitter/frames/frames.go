// Package frames takes pictures and frames of sound out of the packets of a flow, and says when each is decoded and shown.
//
//	packets ──► Pictures ──► Picture: units, parameter sets, times
//	        └─► Sounds ────► frame of sound, its time stamp, how long it lasts
//
// Outputs that are no RTP are made of these. The package decodes nothing, and knows nothing of containers. Each track
// has its own, for one goroutine.
//
// Pictures are H.264, H.265 or, for transport streams, MPEG-2. Sound is AAC, MPEG audio, AC-3, Opus or G.711.
package frames

import (
	"strconv"
	"strings"
)

// Origin is the time of the first picture, in ticks: there is room before it for what is decoded earlier.
const TimelineStart = 1 << 20

// A Line makes one time of time stamps, which go round. The zero value is ready.
type Timeline struct {
	Last uint32 // the time stamp of what is shown last
	At   int64  // when that is, in ticks

	started bool
}

// Of is the time of a time stamp that is less than half a round away from the last one.
func (l *Timeline) Unwrap(ts uint32) int64 { return l.At + int64(int32(ts-l.Last)) }

// Move is Of for what comes next. It reports whether that follows what was before, most ticks later at most. A
// clock that is set back goes on from where it was.
func (l *Timeline) Advance(ts uint32, rate int, limit int64) (at int64, contiguous bool) {
	if !l.started {
		l.started, l.Last, l.At = true, ts, TimelineStart
		return l.At, false
	}
	if at = l.Unwrap(ts); at < l.At-10*int64(rate) {
		l.Last, l.At = ts, l.At+int64(rate)
		return l.At, false
	}
	contiguous = at <= l.At+limit
	if at > l.At {
		l.Last, l.At = ts, at
	}
	return at, contiguous
}

// Line is the name under which [VideoDepacketizer] embeds its Timeline.
type Line = Timeline

func atoi(s string) int {
	n, _ := strconv.Atoi(s) // 0 stands for what is not said
	return n
}

// parameter is a value of an fmtp.
func fmtpValue(fmtp, name string) string {
	for p := range strings.SplitSeq(fmtp, ";") {
		if k, v, _ := strings.Cut(strings.TrimSpace(p), "="); strings.EqualFold(k, name) {
			return v
		}
	}
	return ""
}
