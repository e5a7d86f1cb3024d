package rtp

import (
	"encoding/binary"
	"iter"
	"time"
)

// A ReportBlock is a reception report block of an RTCP sender or receiver report (RFC 3550 §6.4.1).
type ReportBlock struct {
	SSRC   uint32  // the source that the block describes
	Loss   float64 // fraction of packets lost since the previous report, 0 to 1
	Lost   int32   // cumulative packets lost; duplicates can make it negative
	Jitter uint32  // interarrival jitter, in timestamp units

	Last  uint32        // LSR: compact NTP time of the last sender report; 0 if none
	Delay time.Duration // DLSR: delay since that report arrived
}

// RTCP packet types (RFC 3550 §12.1).
const (
	typeSR   = 200
	typeRR   = 201
	typeSDES = 202
	typeBye  = 203
)

// IsRTCP reports whether pkt is a well-formed compound RTCP packet.
func IsRTCP(pkt []byte) bool {
	n := 0
	for p := range RTCPPackets(pkt) {
		if p[1] < 192 || p[1] > 223 {
			return false
		}
		n += len(p)
	}
	return n > 0 && n == len(pkt)
}

// RTCPPackets yields the packets of a compound RTCP packet, up to the first one that is truncated or not of version 2.
func RTCPPackets(b []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(b) >= 4 && b[0]>>6 == 2 {
			n := 4 + 4*int(binary.BigEndian.Uint16(b[2:]))
			if n > len(b) || !yield(b[:n]) {
				return
			}
			b = b[n:]
		}
	}
}

// blockLen is the length of a report block in bytes.
const blockLen = 24

// ReportBlocks yields the report blocks of the sender and receiver reports in a compound RTCP packet, up to the first
// malformed packet. It does not allocate.
func ReportBlocks(pkt []byte) iter.Seq[ReportBlock] {
	return func(yield func(ReportBlock) bool) {
		for p := range RTCPPackets(pkt) {
			for b := blockBytes(p); len(b) >= blockLen; b = b[blockLen:] {
				if !yield(readBlock(b)) {
					return
				}
			}
		}
	}
}

// blockBytes returns the report blocks of one RTCP packet. It returns nil if there are none, or if the packet is too
// short for its report count.
func blockBytes(p []byte) []byte {
	from, n := 8, int(p[0]&31)*blockLen
	switch p[1] {
	case typeRR:
	case typeSR:
		from = 28
	default:
		return nil
	}
	if len(p) < from+n {
		return nil
	}
	return p[from : from+n]
}

func readBlock(b []byte) ReportBlock {
	be := binary.BigEndian
	return ReportBlock{
		SSRC:   be.Uint32(b),
		Loss:   float64(b[4]) / 256,
		Lost:   int32(be.Uint32(b[4:])<<8) >> 8, // signed 24-bit value
		Jitter: be.Uint32(b[12:]),
		Last:   be.Uint32(b[16:]),
		Delay:  FromCompactNTP(be.Uint32(b[20:])),
	}
}

// CompactNTP returns the middle 32 bits of an NTP timestamp, by which receivers refer to sender reports (RFC 3550 §4).
func CompactNTP(ntp uint64) uint32 { return uint32(ntp >> 16) }

// FromCompactNTP converts a duration in units of 1/65536 s, such as DLSR.
func FromCompactNTP(n uint32) time.Duration {
	return time.Duration(int64(n) * int64(time.Second) >> 16)
}

// SinceCompactNTP returns the time from the compact NTP timestamp last to at. It is correct within nine hours in either
// direction.
func SinceCompactNTP(last uint32, at time.Time) time.Duration {
	return time.Duration(int64(int32(CompactNTP(NTP(at))-last)) * int64(time.Second) >> 16)
}
