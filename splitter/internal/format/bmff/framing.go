package bmff

import (
	"bytes"

	"weir/splitter/internal/media/codec"
)

// A NALFraming says how the samples of a track delimit NAL units. The values 1 to 4 are the size of the length before
// each unit. The zero value stands for a codec without NAL units.
type NALFraming uint8

// AnnexB is the framing of a track without a decoder configuration record, whose samples probably have start codes.
const AnnexB NALFraming = 5

// Normalize returns a sample with a four-byte length before each NAL unit. It copies only a sample that has another
// form. Like ffmpeg, it detects start codes even where the sample entry declares four-byte lengths.
func (f NALFraming) Normalize(sample []byte) (normalized []byte) {
	switch f {
	case 0:
		return sample
	case 4, AnnexB:
		hasStartCode := bytes.HasPrefix(sample, []byte{0, 0, 0, 1}) || bytes.HasPrefix(sample, []byte{0, 0, 1})
		if !hasStartCode || hasValidLengths(sample) {
			return sample
		}
		for nal, rest := codec.CutAnnexB(sample, false); len(nal)+len(rest) > 0; {
			if len(nal) > 0 {
				normalized = codec.AppendNAL(normalized, nal)
			}
			nal, rest = codec.CutAnnexB(rest, false)
		}
		return normalized
	}
	normalized = make([]byte, 0, len(sample)+16)
	for r := (boxFieldReader{data: sample}); len(r.data) > int(f); {
		size := 0
		for _, b := range r.bytes(int(f)) {
			size = size<<8 | int(b)
		}
		if size > 0 {
			normalized = codec.AppendNAL(normalized, r.bytes(size))
		}
	}
	return normalized
}

// hasValidLengths reports whether a sample consists of NAL units with four-byte lengths, and optional zero padding.
func hasValidLengths(sample []byte) bool {
	r := boxFieldReader{data: sample}
	for len(r.data) >= 4 {
		size := r.uint32()
		if int64(size) > int64(len(r.data)) {
			return false
		}
		r.bytes(int(size))
	}
	return len(bytes.TrimLeft(r.data, "\x00")) == 0
}
