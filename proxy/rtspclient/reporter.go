package rtspclient

import (
	"sync/atomic"
	"time"
)

// A reporter has what receiver reports on a track need besides its arrivals.
type reporter struct {
	channel int // the interleaved one for ours; -1 for none

	lastSR   atomic.Uint32 // middle of its NTP time
	lastSRAt atomic.Int64  // ns since the viewer's start

	highest uint32 // by the report before
	lost    uint64 // likewise
}

// hear takes a sender report.
func (r *reporter) hear(sr []byte, at time.Duration) {
	if len(sr) >= 20 {
		r.lastSR.Store(be32(sr[10:]))
		r.lastSRAt.Store(int64(at))
	}
}

// on is what the next report says of a track.
func (r *reporter) on(came *arrivals, now time.Duration) reception {
	next := reception{ssrc: came.ssrc.Load(), highest: came.highest.Load(), lost: came.lost.Load(), lastSR: r.lastSR.Load()}
	if next.lastSR != 0 {
		next.sinceSR = now - time.Duration(r.lastSRAt.Load())
	}
	// Late packets and new numberings make either go backwards: then nothing is said.
	lost, expected := int64(next.lost-r.lost), int64(next.highest)-int64(r.highest)
	if r.highest != 0 && lost > 0 && expected > 0 {
		next.fraction = byte(min(lost*256/expected, 255))
	}
	r.highest, r.lost = next.highest, next.lost
	return next
}
