package rtspclient

import (
	"encoding/binary"
	"sync/atomic"
	"time"
)

// RTCP packet types (RFC 3550 §12.1).
const (
	typeSR   = 200
	typeRR   = 201
	typeSDES = 202
	typeBye  = 203
)

func be32(b []byte) uint32 { return binary.BigEndian.Uint32(b) }

// byeNamesSource reports whether an RTCP BYE lists ssrc (RFC 3550 §6.6).
func byeNamesSource(bye []byte, ssrc uint32) bool {
	for i := range int(bye[0] & 31) {
		if p := bye[4:]; len(p) >= 4*i+4 && be32(p[4*i:]) == ssrc {
			return true
		}
	}
	return false
}

// A reportBlock is a reception report block (RFC 3550 §6.4.1). Jitter is not measured and is sent as 0.
type reportBlock struct {
	ssrc     uint32
	fraction byte // fraction lost since the previous report, in units of 1/256
	lost     uint64
	highest  uint32
	lastSR   uint32
	sinceSR  time.Duration
}

// appendReport appends a receiver report and the SDES that must accompany it. If r is nil, the report has no block.
func appendReport(b []byte, ownSSRC uint32, r *reportBlock) []byte {
	if r == nil {
		b = append(b, 0x80, typeRR, 0, 1)
		b = binary.BigEndian.AppendUint32(b, ownSSRC)
	} else {
		b = append(b, 0x81, typeRR, 0, 7)
		b = binary.BigEndian.AppendUint32(b, ownSSRC)
		b = binary.BigEndian.AppendUint32(b, r.ssrc)
		b = binary.BigEndian.AppendUint32(b, uint32(r.fraction)<<24|uint32(min(r.lost, 1<<23-1)))
		b = binary.BigEndian.AppendUint32(b, r.highest)
		b = binary.BigEndian.AppendUint32(b, 0)
		b = binary.BigEndian.AppendUint32(b, r.lastSR)
		b = binary.BigEndian.AppendUint32(b, uint32(r.sinceSR*65536/time.Second))
	}
	b = append(b, 0x81, typeSDES, 0, 3)
	b = binary.BigEndian.AppendUint32(b, ownSSRC)
	return append(b, 1, 4, 'w', 'e', 'i', 'r', 0, 0)
}

// receiverReportState holds what a track's RTCP receiver reports need in addition to its receiveStats.
type receiverReportState struct {
	channel int // interleaved channel for outgoing RTCP; -1 if none

	lastSR   atomic.Uint32 // compact NTP time of the last sender report
	lastSRAt atomic.Int64  // nanoseconds since Client.start

	highest uint32 // value in the previous report
	lost    uint64
}

// observeSR records the arrival of a sender report.
func (r *receiverReportState) observeSR(sr []byte, at time.Duration) {
	if len(sr) >= 20 {
		r.lastSR.Store(be32(sr[10:]))
		r.lastSRAt.Store(int64(at))
	}
}

// nextBlock returns the report block for the next receiver report.
func (r *receiverReportState) nextBlock(stats *receiveStats, now time.Duration) reportBlock {
	next := reportBlock{
		ssrc: stats.ssrc.Load(), highest: stats.highest.Load(), lost: stats.lost.Load(), lastSR: r.lastSR.Load(),
	}
	if next.lastSR != 0 {
		next.sinceSR = now - time.Duration(r.lastSRAt.Load())
	}
	// Late packets and source restarts can make the lost or expected count since the previous report negative. The
	// fraction lost is then 0.
	lost, expected := int64(next.lost-r.lost), int64(next.highest)-int64(r.highest)
	if r.highest != 0 && lost > 0 && expected > 0 {
		next.fraction = byte(min(lost*256/expected, 255))
	}
	r.highest, r.lost = next.highest, next.lost
	return next
}
