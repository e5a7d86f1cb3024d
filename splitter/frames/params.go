package frames

import (
	"fmt"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h265"

	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
)

// ErrNoParameterSets means that a parameter set that decoders need is missing.
var ErrNoParameterSets = codec.ErrNoParameterSets

// VideoParams holds a video track's parameter sets and the values parsed from them. It is immutable.
type VideoParams struct {
	Codec rtp.Codec
	Sets  [][]byte // VPS, SPS and PPS, in that order

	Width, High int       // width and height in pixels
	H264        *h264.SPS // nil unless the codec is H.264
	H265        *h265.SPS // nil unless the codec is H.265

	reorderDepth int // most frames that precede a frame in decode order and follow it in output order
}

// ParseVideoParams parses parameter sets, which must be in the order VPS, SPS, PPS.
func ParseVideoParams(codec rtp.Codec, sets [][]byte) (*VideoParams, error) {
	l := &VideoParams{Codec: codec, Sets: sets}
	switch codec {
	case rtp.H265:
		return l, l.parseH265()
	case rtp.MPEG: // has no parameter sets
		l.reorderDepth = 1
		return l, nil
	}
	return l, l.parseH264()
}

func (l *VideoParams) parseH264() error {
	s, p := l.SetsOfType(7), l.SetsOfType(8)
	if len(s) == 0 || len(p) == 0 || len(s[0]) < 4 {
		return ErrNoParameterSets
	}
	l.H264 = &h264.SPS{}
	if err := l.H264.Unmarshal(s[0]); err != nil {
		return fmt.Errorf("%w: %w", codec.ErrBadSPS, err)
	}
	l.Width, l.High = l.H264.Width(), l.H264.Height()
	if v := l.H264.VUI; v != nil && v.BitstreamRestriction != nil {
		l.reorderDepth = min(int(v.BitstreamRestriction.MaxNumReorderFrames), MaxReorderDepth)
	}
	return nil
}

// h265ProfileEnd is the offset in an H.265 SPS at which the general profile, tier and level end.
const h265ProfileEnd = 15

func (l *VideoParams) parseH265() error {
	s := l.SetsOfType(33)
	if len(s) == 0 || len(l.SetsOfType(32)) == 0 || len(l.SetsOfType(34)) == 0 {
		return ErrNoParameterSets
	}
	l.H265 = &h265.SPS{}
	if err := l.H265.Unmarshal(s[0]); err != nil || len(h264.EmulationPreventionRemove(s[0])) < h265ProfileEnd {
		return fmt.Errorf("%w: %w", codec.ErrBadSPS, err)
	}
	l.Width, l.High = l.H265.Width(), l.H265.Height()
	if n := len(l.H265.MaxNumReorderPics); n > 0 {
		l.reorderDepth = min(int(l.H265.MaxNumReorderPics[n-1]), MaxReorderDepth)
	}
	return nil
}

// SetsOfType returns the parameter sets with the given NAL unit type.
func (l *VideoParams) SetsOfType(kind byte) (some [][]byte) {
	for _, s := range l.Sets {
		if NALType(l.Codec, s[0]) == kind {
			some = append(some, s)
		}
	}
	return some
}
