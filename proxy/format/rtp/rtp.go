// Package rtp works on the bytes of RTP and RTCP packets (RFC 3550). It reads and rewrites headers, detects keyframes
// and stalls, reorders packets, and encodes and parses reports. It does no I/O, and its per-packet functions do not
// allocate.
package rtp

import "encoding/binary"

// HeaderLen is the length of an RTP header without CSRCs and extension.
const HeaderLen = 12

// Valid reports whether pkt starts with a complete RTP header of version 2.
func Valid(pkt []byte) bool { return len(pkt) >= HeaderLen && pkt[0]>>6 == 2 }

// Marker returns the marker bit. For video, it is set on the last packet of an access unit.
func Marker(pkt []byte) bool { return pkt[1]&0x80 != 0 }

// Seq returns the sequence number.
func Seq(pkt []byte) uint16 { return binary.BigEndian.Uint16(pkt[2:]) }

// Timestamp returns the RTP timestamp, in ticks of the track's clock.
func Timestamp(pkt []byte) uint32 { return binary.BigEndian.Uint32(pkt[4:]) }

// SSRC returns the synchronization source identifier.
func SSRC(pkt []byte) uint32 { return binary.BigEndian.Uint32(pkt[8:]) }

// Payload returns the payload of pkt, without CSRCs, header extension and padding. It returns nil if the packet is
// truncated (RFC 3550 §5.1, §5.3.1).
func Payload(pkt []byte) []byte {
	if !Valid(pkt) {
		return nil
	}
	off := HeaderLen + 4*int(pkt[0]&0x0f)
	if pkt[0]&0x10 != 0 {
		if len(pkt) < off+4 {
			return nil
		}
		off += 4 + 4*int(binary.BigEndian.Uint16(pkt[off+2:]))
	}
	end := len(pkt)
	if pkt[0]&0x20 != 0 {
		end -= int(pkt[end-1])
	}
	if off > end {
		return nil
	}
	return pkt[off:end]
}
