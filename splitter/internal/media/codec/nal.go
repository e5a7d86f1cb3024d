// Package codec has the bitstream helpers that containers and RTP payload formats share: NAL units, ADTS headers,
// codec configurations, ID3 tags, closed captions, RTP payload headers and tick conversion.
//
// It does not use mediacommon's ADTS parser, which rejects headers with a CRC and profiles other than AAC-LC, nor
// its AV1 parser, which rejects sequence headers with a decoder model or a display delay.
package codec

import (
	"bytes"
	"encoding/binary"
	"iter"

	"weir/proxy/format/rtp"
)

// NALType returns the type of an H.264 or H.265 NAL unit, given its first byte.
func NALType(c rtp.Codec, first byte) byte {
	if c == rtp.H265 {
		return first >> 1 & 63
	}
	return first & 31
}

// NALHeaderLen returns the length of a NAL unit header in bytes.
func NALHeaderLen(c rtp.Codec) int {
	if c == rtp.H265 {
		return 2
	}
	return 1
}

// IsSlice reports whether a NAL unit is coded video.
func IsSlice(c rtp.Codec, nal []byte) bool {
	t := NALType(c, nal[0])
	return c == rtp.H265 && t < 32 || t >= 1 && t <= 5
}

// IsDelimiter reports whether a NAL unit is an access unit delimiter.
func IsDelimiter(c rtp.Codec, nal []byte) bool { return isType(c, nal, 9, 35) }

// IsFiller reports whether a NAL unit is filler data.
func IsFiller(c rtp.Codec, nal []byte) bool { return isType(c, nal, 12, 38) }

func isType(c rtp.Codec, nal []byte, h264, h265 byte) bool {
	if c == rtp.H265 {
		return NALType(c, nal[0]) == h265
	}
	return NALType(c, nal[0]) == h264
}

// NALUnits iterates over the NAL units of an MP4 sample, each of which follows its four-byte length. It skips empty
// units, and cuts a unit that overruns the sample.
func NALUnits(sample []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for b := sample; len(b) > 4; {
			end := 4 + min(uint64(binary.BigEndian.Uint32(b)), uint64(len(b)-4))
			if end > 4 && !yield(b[4:end]) {
				return
			}
			b = b[end:]
		}
	}
}

// AppendNAL appends a NAL unit to an MP4 sample, after its four-byte length.
func AppendNAL(sample, nal []byte) []byte {
	return append(binary.BigEndian.AppendUint32(sample, uint32(len(nal))), nal...)
}

// HasSPS reports whether an MP4 sample contains an SPS.
func HasSPS(c rtp.Codec, sample []byte) bool {
	for nal := range NALUnits(sample) {
		if isType(c, nal, 7, 33) {
			return true
		}
	}
	return false
}

// CutAnnexB returns the first NAL unit of an Annex B byte stream, and the bytes after it. nal is nil if there is no
// start code. If the caller sets truncated, the stream's last unit counts as incomplete and is not returned.
func CutAnnexB(stream []byte, truncated bool) (nal, rest []byte) {
	startCode := []byte{0, 0, 1}
	_, stream, found := bytes.Cut(stream, startCode)
	end := bytes.Index(stream, startCode)
	if !found || end < 0 && truncated {
		return nil, nil
	}
	if end < 0 {
		end = len(stream)
	}
	return bytes.TrimRight(stream[:end], "\x00"), stream[end:]
}
