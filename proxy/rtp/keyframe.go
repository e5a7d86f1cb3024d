package rtp

import (
	"encoding/binary"
	"strings"
)

// A Codec tells how a track's payloads are read.
type Codec uint8

// Codecs whose key frames are known. Other stands for the rest.
const (
	Other Codec = iota
	H264
	H265
	AV1
	VP8
	VP9
	JPEG
	MPEG4 // part 2, "MP4V-ES"
	MPEG  // MPEG-1 and MPEG-2 video, "MPV"
	MP2T  // a transport stream
)

// CodecOf returns the codec of an encoding name of SDP's rtpmap.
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

// IsKey reports whether an RTP payload holds the start of a picture that a decoder can begin
// with. Parameter sets are none: some encoders repeat them before ordinary pictures. It looks at the
// first bytes only, of MPEG-TS at each packet's, and never panics, whatever it is given.
func (c Codec) IsKey(payload []byte) bool {
	switch c { // not a table of functions: payload would escape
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

// Recovers reports whether a payload says that from here on a decoder gets whole pictures in time,
// without one that stands alone: encoders do that who refresh the picture bit by bit (H.264 §D.2.8,
// H.265 §D.3.8).
func (c Codec) IsRecoveryPoint(payload []byte) bool {
	switch c {
	case H264:
		return h264Any(payload, func(t byte, unit []byte) bool { return t == 6 && hasRecoveryPoint(unit) })
	case H265:
		return h265Any(payload, func(t byte, unit []byte) bool { return t == 39 && hasRecoveryPoint(unit) })
	}
	return false
}

// Starts reports whether a decoder that has had nothing yet does well to begin with a payload: with a key
// frame, or where there may be none for long, with a recovery point.
func (c Codec) IsRandomAccess(payload []byte) bool {
	return c.IsKey(payload) || c.IsRecoveryPoint(payload)
}

// recovers looks for a recovery point among the messages of supplemental information (H.264
// §7.3.2.3.1): type and length are sums of bytes, all but the last 255.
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
	for len(sei) > 2 { // the last byte only ends the unit
		kind, size := number(), number()
		if kind == 6 {
			return true
		}
		sei = sei[min(size, len(sei)):]
	}
	return false
}

// Precedes reports whether a payload has only what stands before a picture in its access unit, and no
// part of that one: parameter sets, supplemental information, delimiters.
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

// HasSets reports whether a payload holds a sequence parameter set, or that of
// H.265's video, which comes before one; codecs other than H.264 and H.265 have none.
func (c Codec) HasParameterSets(p []byte) bool {
	switch c {
	case H264:
		return h264Any(p, func(t byte, _ []byte) bool { return t == 7 })
	case H265:
		return h265Any(p, func(t byte, _ []byte) bool { return t == 32 || t == 33 })
	}
	return false
}

// h264Any reports whether is holds for one of the units that begin in a payload (RFC 6184 §5.2 to
// §5.8). It is given the type, and what follows the unit's header.
func h264Any(p []byte, is func(t byte, unit []byte) bool) bool {
	if len(p) < 2 {
		return false
	}
	switch t := p[0] & 31; t {
	case 24: // STAP-A
		return anyAggregatedNAL(p[1:], func(u []byte) bool { return is(u[0]&31, u[1:]) })
	case 28, 29: // FU-A, FU-B; only the fragment that starts the unit
		return p[1]&0x80 != 0 && is(p[1]&31, p[2:])
	default:
		return is(t, p[1:])
	}
}

// h264Start: an IDR slice.
func isH264IDR(t byte, _ []byte) bool { return t == 5 }

// h265Any is h264Any for H.265 (RFC 7798 §4.4).
func h265Any(p []byte, is func(t byte, unit []byte) bool) bool {
	if len(p) < 3 {
		return false
	}
	switch t := p[0] >> 1 & 63; t {
	case 48: // aggregation packet
		return anyAggregatedNAL(p[2:], func(u []byte) bool { return is(u[0]>>1&63, u[min(2, len(u)):]) })
	case 49: // fragmentation unit
		return p[2]&0x80 != 0 && is(p[2]&63, p[3:])
	default:
		return is(t, p[2:])
	}
}

// h265Start: BLA, IDR and CRA pictures.
func isH265IRAP(t byte, _ []byte) bool { return t >= 16 && t <= 21 }

// anyUnit walks units that each stand behind a 16-bit size.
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
