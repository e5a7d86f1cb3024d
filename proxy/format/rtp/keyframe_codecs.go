package rtp

import (
	"bytes"
	"encoding/binary"
)

// isAV1Keyframe reports whether a payload starts a coded video sequence (RTP Payload Format for AV1 §4.4). Some senders
// do not set the N bit, so a leading sequence header OBU counts too, also after a temporal delimiter.
func isAV1Keyframe(p []byte) bool {
	if len(p) < 2 || p[0]&0x80 != 0 { // Z bit: continues an OBU of the previous packet
		return false
	}
	if p[0]&0x08 != 0 {
		return true
	}
	const sequenceHeader, temporalDelimiter = 1, 2
	last := int(p[0] >> 4 & 3) // W: the number of the OBU that has no LEB128 size before it
	for i, p := 1, p[1:]; ; i++ {
		size := uint64(len(p))
		if i != last {
			var n int
			if size, n = binary.Uvarint(p); n <= 0 {
				return false
			}
			p = p[n:]
		}
		if len(p) == 0 {
			return false
		}
		if kind := p[0] >> 3 & 15; kind != temporalDelimiter {
			return kind == sequenceHeader
		}
		p = p[min(size, uint64(len(p))):]
	}
}

// isVP8Keyframe reports whether a payload is the first packet of a VP8 keyframe (RFC 7741 §4.2, §4.3).
func isVP8Keyframe(p []byte) bool {
	if len(p) < 2 || p[0]&0x17 != 0x10 { // S bit set, and partition index 0
		return false
	}
	n := 1
	if p[0]&0x80 != 0 {
		ext := p[1]
		n = 2
		if ext&0x80 != 0 {
			n += pictureIDLen(p[n:])
		}
		if ext&0x40 != 0 {
			n++
		}
		if ext&0x30 != 0 {
			n++
		}
	}
	return n < len(p) && p[n]&1 == 0
}

// isVP9Keyframe reports whether a payload starts a keyframe in the lowest spatial layer (RFC 9628 §4.2). Some senders
// clear the P bit on all frames, so the frame header is checked too.
func isVP9Keyframe(p []byte) bool {
	if len(p) < 2 || p[0]&0x48 != 0x08 {
		return false
	}
	n := 1
	if p[0]&0x80 != 0 {
		n += pictureIDLen(p[n:])
	}
	if p[0]&0x20 != 0 {
		if n >= len(p) || p[n]>>1&7 != 0 {
			return false
		}
		n++
		if p[0]&0x10 == 0 {
			n++ // TL0PICIDX
		}
	}
	if p[0]&0x02 != 0 {
		n += vp9StructureLen(p[min(n, len(p)):])
	}
	return n < len(p) && isVP9KeyHeader(p[n])
}

// vp9StructureLen returns the length of a scalability structure (RFC 9628 §4.2.1).
func vp9StructureLen(p []byte) int {
	if len(p) == 0 {
		return 0
	}
	n := 1
	if p[0]&0x10 != 0 {
		n += 4 * (int(p[0]>>5) + 1)
	}
	if p[0]&0x08 != 0 && n < len(p) {
		pictures := int(p[n])
		n++
		for ; pictures > 0 && n < len(p); pictures-- {
			n += 1 + int(p[n]>>2&3)
		}
	}
	return n
}

// isVP9KeyHeader checks the first byte of a frame: frame_marker, profile, show_existing_frame and frame_type (VP9
// bitstream specification §6.2).
func isVP9KeyHeader(b byte) bool {
	if b>>6 != 2 {
		return false
	}
	if b&0x30 == 0x30 {
		b <<= 1 // profile 3 is followed by a reserved bit
	}
	return b&0x0c == 0
}

// pictureIDLen returns the length of the PictureID field in a VP8 or VP9 payload descriptor.
func pictureIDLen(p []byte) int {
	if len(p) > 0 && p[0]&0x80 != 0 {
		return 2
	}
	return 1
}

// isJPEGStart reports whether the fragment offset is 0 (RFC 2435 §3.1). Every JPEG frame is a keyframe.
func isJPEGStart(p []byte) bool { return len(p) >= 8 && p[1]|p[2]|p[3] == 0 }

// isMPEG4Keyframe reports whether a payload starts with a sequence, object, layer or GOV header, or with an I-VOP (RFC
// 6416 §5.1, ISO 14496-2 §6.2).
func isMPEG4Keyframe(p []byte) bool {
	if len(p) < 5 || !bytes.HasPrefix(p, []byte{0, 0, 1}) {
		return false
	}
	switch code := p[3]; {
	case code < 0x30, code == 0xb0, code == 0xb3, code == 0xb5:
		return true
	default:
		return code == 0xb6 && p[4]>>6 == 0
	}
}

// hasMPEGSequenceHeader reports whether an MPEG-1 or MPEG-2 video payload holds a sequence header, according to its S
// bit (RFC 2250 §3.4). Decoders need a sequence header to start; an I-frame alone is not enough.
func hasMPEGSequenceHeader(p []byte) bool { return len(p) >= 4 && p[2]&0x20 != 0 }

// Lengths of an MPEG-TS packet and of its header (ISO 13818-1 §2.4.3).
const (
	tsLen    = 188
	tsHeader = 4
)

// hasTSKeyframe reports whether a video PES packet starts in a TS packet with random_access_indicator set (RFC 2250
// §2). Audio does not count, because it sets that flag on every PES packet. Some muxers set it on
// predicted frames too.
func hasTSKeyframe(p []byte) bool {
	for ; len(p) >= tsLen && p[0] == 0x47; p = p[tsLen:] {
		if p[1]&0x40 == 0 || p[3]&0x30 != 0x30 || p[4] == 0 || p[5]&0x40 == 0 {
			continue
		}
		pes := p[min(tsHeader+1+int(p[4]), tsLen):tsLen]
		if len(pes) >= 4 && pes[0] == 0 && pes[1] == 0 && pes[2] == 1 && pes[3]>>4 == 0xe && !startsPredictedFrame(pes) {
			return true
		}
	}
	return false
}

// startsPredictedFrame reports whether part of an H.264 or H.265 byte stream has a delimiter, and directly after it a
// slice at which no decoder can start.
func startsPredictedFrame(b []byte) bool {
	for found := true; found; {
		var unit []byte
		unit, b, found = bytes.Cut(b, startCode)
		switch unit = bytes.TrimRight(unit, "\x00"); {
		case len(b) < 2:
		case len(unit) == 2 && unit[0] == 0x09 && unit[1]&0x1f == 0x10:
			return b[0]&31 == 1 && !H264.IsIntra(b[:2])
		case len(unit) == 3 && unit[0] == 0x46 && unit[1] == 1:
			return b[0]>>1 < 16
		}
	}
	return false
}

// HasPAT reports whether an MPEG-TS payload holds the start of a PAT. Decoders need the PAT and PMT before a keyframe,
// and these may come in an RTP packet with an earlier timestamp.
func (c Codec) HasPAT(p []byte) bool {
	if c != MP2T {
		return false
	}
	for ; len(p) >= tsLen && p[0] == 0x47; p = p[tsLen:] {
		if p[1]&0x5f == 0x40 && p[2] == 0 { // payload_unit_start_indicator, on PID 0
			return true
		}
	}
	return false
}
