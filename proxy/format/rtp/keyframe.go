package rtp

import (
	"bytes"
	"encoding/binary"
	"strings"
)

// A Codec identifies an RTP payload format.
type Codec uint8

// The codecs whose keyframes can be detected. Other stands for all others.
const (
	Other Codec = iota
	H264
	H265
	AV1
	VP8
	VP9
	JPEG
	MPEG4 // MPEG-4 Part 2, "MP4V-ES"
	MPEG  // MPEG-1 and MPEG-2 video, "MPV"
	MP2T  // MPEG-TS
)

// CodecOf returns the Codec for an encoding name from a=rtpmap.
func CodecOf(encoding string) Codec {
	switch strings.ToUpper(encoding) {
	case "H264":
		return H264
	case "H265":
		return H265
	case "AV1":
		return AV1
	case "VP8":
		return VP8
	case "VP9":
		return VP9
	case "JPEG":
		return JPEG
	case "MP4V-ES":
		return MPEG4
	case "MPV":
		return MPEG
	case "MP2T":
		return MP2T
	}
	return Other
}

// IsKey reports whether an RTP payload holds the start of a keyframe. Parameter sets do not count, because some
// encoders repeat them before other frames. IsKey inspects only headers, and does not panic on any input.
func (c Codec) IsKey(payload []byte) bool {
	switch c { // a table of functions would make payload escape to the heap
	case H264:
		return h264Any(payload, isH264IDR)
	case H265:
		return h265Any(payload, isH265IRAP)
	case AV1:
		return isAV1Keyframe(payload)
	case VP8:
		return isVP8Keyframe(payload)
	case VP9:
		return isVP9Keyframe(payload)
	case JPEG:
		return isJPEGStart(payload)
	case MPEG4:
		return isMPEG4Keyframe(payload)
	case MPEG:
		return hasMPEGSequenceHeader(payload)
	case MP2T:
		return hasTSKeyframe(payload)
	}
	return false
}

// IsRecoveryPoint reports whether a payload holds a recovery point SEI (H.264 §D.2.8, H.265 §D.3.8). Encoders with
// intra refresh send these instead of keyframes.
func (c Codec) IsRecoveryPoint(payload []byte) bool {
	switch c {
	case H264:
		return h264Any(payload, func(t byte, unit []byte) bool { return t == 6 && hasRecoveryPoint(unit) })
	case H265:
		return h265Any(payload, func(t byte, unit []byte) bool { return t == 39 && hasRecoveryPoint(unit) })
	}
	return false
}

// IsIntra reports whether a payload starts an H.264 frame with an I slice. Some encoders send such frames instead of
// keyframes, and do not mark them as recovery points. In other streams, later frames may refer to earlier ones.
func (c Codec) IsIntra(payload []byte) bool {
	return c == H264 && h264Any(payload, func(t byte, slice []byte) bool {
		// first_mb_in_slice is 0, and slice_type is 2 or 7
		return (t == 1 || t == 5) && len(slice) > 0 && (slice[0]&0xf0 == 0xb0 || slice[0] == 0x88)
	})
}

// IsRandomAccess reports whether a decoder can start at a payload: at a keyframe or at a recovery point.
func (c Codec) IsRandomAccess(payload []byte) bool {
	return c.IsKey(payload) || c.IsRecoveryPoint(payload)
}

// hasRecoveryPoint searches the messages of an SEI NAL unit for a recovery point. Type and size are each a sum of
// bytes, all but the last of which are 255 (H.264 §7.3.2.3.1).
func hasRecoveryPoint(sei []byte) bool {
	number := func() (n int) {
		for len(sei) > 0 {
			b := sei[0]
			sei = sei[1:]
			if n += int(b); b != 255 {
				break
			}
		}
		return n
	}
	for len(sei) > 2 { // the last byte is the RBSP trailing bits
		kind, size := number(), number()
		if kind == 6 {
			return true
		}
		sei = sei[min(size, len(sei)):]
	}
	return false
}

// IsFramePrefix reports whether a payload holds only NAL units that precede the slices of an access unit: parameter
// sets, SEI and delimiters.
func (c Codec) IsFramePrefix(payload []byte) bool {
	switch c {
	case H264:
		return h264Any(payload, func(t byte, _ []byte) bool { return t >= 6 && t <= 9 }) &&
			!h264Any(payload, func(t byte, _ []byte) bool { return t <= 5 })
	case H265:
		return h265Any(payload, func(t byte, _ []byte) bool { return t >= 32 && t <= 35 || t == 39 }) &&
			!h265Any(payload, func(t byte, _ []byte) bool { return t < 32 })
	}
	return false
}

// HasParameterSets reports whether a payload holds an SPS or, for H.265, a VPS. It returns false for codecs other than
// H.264 and H.265.
func (c Codec) HasParameterSets(p []byte) bool {
	switch c {
	case H264:
		return h264Any(p, func(t byte, _ []byte) bool { return t == 7 })
	case H265:
		return h265Any(p, func(t byte, _ []byte) bool { return t == 32 || t == 33 })
	}
	return false
}

// h264Any calls the function is for each NAL unit that starts in an H.264 RTP payload, and reports whether any call
// returns true (RFC 6184 §5.2 to §5.8). The function receives the NAL type and the bytes after the NAL header.
func h264Any(p []byte, is func(t byte, unit []byte) bool) bool {
	if len(p) < 2 {
		return false
	}
	switch t := p[0] & 31; t {
	case 24: // STAP-A
		return anyAggregatedNAL(p[1:], func(u []byte) bool { return H264.anyInUnit(u, is) })
	case 28, 29: // FU-A, FU-B
		if t = p[1] & 31; H264.isBulk(t) {
			return p[1]&0x80 != 0 && is(t, p[2:])
		}
		return H264.anyInFragment(t, p[1]&0x80 != 0, p[2:], is)
	default:
		return H264.anyInUnit(p, is)
	}
}

// isH264IDR reports whether NAL type t is an IDR slice.
func isH264IDR(t byte, _ []byte) bool { return t == 5 }

// h265Any is like h264Any, for H.265 (RFC 7798 §4.4).
func h265Any(p []byte, is func(t byte, unit []byte) bool) bool {
	if len(p) < 3 {
		return false
	}
	switch t := p[0] >> 1 & 63; t {
	case 48: // aggregation packet
		return anyAggregatedNAL(p[2:], func(u []byte) bool { return H265.anyInUnit(u, is) })
	case 49: // fragmentation unit
		if t = p[2] & 63; H265.isBulk(t) && t|p[1] != 0 {
			return p[2]&0x80 != 0 && is(t, p[3:])
		}
		return H265.anyInFragment(t, p[2]&0x80 != 0, p[3:], is)
	default:
		return H265.anyInUnit(p, is)
	}
}

// startCode precedes each NAL unit in an Annex B byte stream. RTP forbids it, but some cameras packetize a piece of
// such a stream as if it were one NAL unit.
var startCode = []byte{0, 0, 1}

// noNAL stands in for the type of bytes that do not start with a NAL unit header.
const noNAL = 0xff

// isBulk reports whether NAL type t is a slice or filler data. Those make up nearly all bytes of a stream.
func (c Codec) isBulk(t byte) bool {
	if c == H265 {
		return t < 32 || t == 38
	}
	return t >= 1 && t <= 5 || t == 12
}

// cutHeader returns the type of a NAL unit and the bytes after its header. If unit is empty or begins with a start
// code, it returns noNAL and all of unit.
func (c Codec) cutHeader(unit []byte) (t byte, body []byte) {
	switch {
	case len(unit) == 0, len(unit) > 1 && unit[0]|unit[1] == 0:
		return noNAL, unit
	case c == H265:
		return unit[0] >> 1 & 63, unit[min(2, len(unit)):]
	}
	return unit[0] & 31, unit[1:]
}

func (c Codec) anyInUnit(unit []byte, is func(t byte, unit []byte) bool) bool {
	t, body := c.cutHeader(unit)
	return c.anyInBody(t, body, is)
}

// anyInFragment reports whether the function is returns true for any NAL unit in the data of a fragmentation unit. The
// fragment's NAL type t is neither a slice nor filler data. Type 0 means that the sender mistook the first bytes of a
// start code for the NAL unit header.
func (c Codec) anyInFragment(t byte, isFirst bool, data []byte, is func(t byte, unit []byte) bool) bool {
	switch {
	case !isFirst:
		return c.anyInBody(noNAL, data, is)
	case t == 0:
		unit, ok := bytes.CutPrefix(bytes.TrimLeft(data, "\x00"), startCode[2:])
		return ok && c.anyInUnit(unit, is)
	}
	return c.anyInBody(t, data, is)
}

// anyInBody reports whether the function is returns true for a NAL unit, or for any further unit that follows a start
// code inside its body. It stops at the first slice, which determines the frame type, so slice data is never searched.
func (c Codec) anyInBody(t byte, body []byte, is func(t byte, unit []byte) bool) bool {
	for !c.isBulk(t) {
		own, rest, found := bytes.Cut(body, startCode)
		if !found {
			break
		}
		if t != noNAL && is(t, own) {
			return true
		}
		t, body = c.cutHeader(rest)
	}
	return t != noNAL && is(t, body)
}

// isH265IRAP reports whether NAL type t is a BLA, IDR or CRA slice.
func isH265IRAP(t byte, _ []byte) bool { return t >= 16 && t <= 21 }

// anyAggregatedNAL reports whether the function is returns true for any NAL unit of an RTP aggregation packet. A 16-bit
// size precedes each unit.
func anyAggregatedNAL(p []byte, is func(unit []byte) bool) bool {
	for len(p) > 2 {
		n := int(binary.BigEndian.Uint16(p))
		if n == 0 || len(p) < 2+n {
			return false
		}
		if is(p[2 : 2+n]) {
			return true
		}
		p = p[2+n:]
	}
	return false
}
