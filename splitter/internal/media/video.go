package media

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h265"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// MaxReorderDepth is the largest number of frames that can be reordered (H.264 §A.3.1, H.265 §A.4.2).
const MaxReorderDepth = 16

// VideoParams holds a video track's parameter sets and the values parsed from them. It is immutable.
type VideoParams struct {
	Codec rtp.Codec
	Sets  [][]byte // VPS, SPS and PPS, in that order; for AV1 the sequence header; for VP9 an opaque record

	Width, Height int       // in pixels
	H264          *h264.SPS // nil unless the codec is H.264
	H265          *h265.SPS // nil unless the codec is H.265

	ReorderDepth int // most frames that precede a frame in decode order and follow it in output order
}

// Equal reports whether p and o have the same parameter sets. Either may be nil.
func (p *VideoParams) Equal(o *VideoParams) bool {
	if p == o || p == nil || o == nil {
		return p == o
	}
	return slices.EqualFunc(p.Sets, o.Sets, bytes.Equal)
}

// HasBFrames reports whether the parameter sets declare that frames may be reordered.
func (p *VideoParams) HasBFrames() bool { return p.ReorderDepth > 0 }

// ParseVideoParams parses parameter sets, which must be in the order VPS, SPS, PPS. It accepts an SPS that cannot be
// parsed to its end, as decoders do, provided that the picture's size and format are known by then.
func ParseVideoParams(c rtp.Codec, sets [][]byte) (*VideoParams, error) {
	p := &VideoParams{Codec: c, Sets: sets}
	switch c {
	case rtp.H265:
		return p, p.parseH265()
	case rtp.AV1:
		return p, p.parseAV1()
	case rtp.VP9:
		return p, p.parseVP9()
	case rtp.MPEG: // has no parameter sets
		p.ReorderDepth = 1
		return p, nil
	}
	return p, p.parseH264()
}

func (p *VideoParams) parseH264() error {
	s, pps := p.SetsOfType(7), p.SetsOfType(8)
	if len(s) == 0 || len(pps) == 0 {
		return codec.ErrNoParameterSets
	}
	sps := &h264.SPS{}
	err := sps.Unmarshal(s[0]) // fills in the fields up to the error
	if err != nil && sps.VUI == nil && sps.PicHeightInMapUnitsMinus1 == 0 {
		return fmt.Errorf("%w: %w", codec.ErrBadSPS, err)
	}
	p.H264, p.Width, p.Height = sps, sps.Width(), sps.Height()
	if v := sps.VUI; err == nil && v != nil && v.BitstreamRestriction != nil {
		p.ReorderDepth = int(min(v.BitstreamRestriction.MaxNumReorderFrames, MaxReorderDepth))
	}
	return p.checkSize(codec.ErrBadSPS)
}

// checkSize returns an error that wraps reason if the video's width or height is outside 1 to 65535, the range of an
// MP4 sample entry.
func (p *VideoParams) checkSize(reason error) error {
	if min(p.Width, p.Height) <= 0 || max(p.Width, p.Height) > 0xffff {
		return fmt.Errorf("%w: the size is %dx%d", reason, p.Width, p.Height)
	}
	return nil
}

// h265ProfileEnd is the offset in an H.265 SPS at which the general profile, tier and level end.
const h265ProfileEnd = 15

func (p *VideoParams) parseH265() error {
	s := p.SetsOfType(33)
	if len(s) == 0 || len(p.SetsOfType(32)) == 0 || len(p.SetsOfType(34)) == 0 {
		return codec.ErrNoParameterSets
	}
	plain := h264.EmulationPreventionRemove(s[0])
	if len(plain) < h265ProfileEnd+2 {
		return fmt.Errorf("%w: it has only %d bytes", codec.ErrBadSPS, len(plain))
	}
	sps := &h265.SPS{}
	// Unmarshal expects emulation prevention bytes, so insert them again. If it fails, the fields before the error are
	// still set.
	err := sps.Unmarshal(bytes.ReplaceAll(withoutSubLayerProfiles(plain), []byte{0, 0}, []byte{0, 0, 3}))
	n := len(sps.MaxNumReorderPics)
	if n == 0 {
		return fmt.Errorf("%w: %w", codec.ErrBadSPS, err)
	}
	p.H265, p.Width, p.Height = sps, sps.Width(), sps.Height()
	p.ReorderDepth = int(min(sps.MaxNumReorderPics[n-1], MaxReorderDepth))
	return p.checkSize(codec.ErrBadSPS)
}

// withoutSubLayerProfiles removes the profiles and levels of temporal sub-layers (H.265 §7.3.3), which mediacommon
// cannot skip, from an SPS without emulation prevention bytes.
func withoutSubLayerProfiles(sps []byte) []byte {
	subLayers := int(sps[2] >> 1 & 7)
	if subLayers == 0 {
		return sps
	}
	flags, end := codec.BitReader{Data: sps[h265ProfileEnd:]}, h265ProfileEnd+2
	for range subLayers {
		end += 11*flags.Read(1) + flags.Read(1)
	}
	return slices.Concat(sps[:h265ProfileEnd], []byte{0, 0}, sps[min(end, len(sps)):])
}

func (p *VideoParams) parseAV1() error {
	if len(p.Sets) == 0 {
		return codec.ErrNoParameterSets
	}
	c, ok := codec.ParseAV1(p.Sets[0])
	if !ok {
		return codec.ErrBadHeader
	}
	p.Width, p.Height = c.Width, c.Height
	return p.checkSize(codec.ErrBadHeader)
}

func (p *VideoParams) parseVP9() error {
	if len(p.Sets) == 0 || len(p.Sets[0]) != codec.VP9RecordLen+4 {
		return codec.ErrNoParameterSets
	}
	size := p.Sets[0][codec.VP9RecordLen:]
	p.Width, p.Height = int(binary.BigEndian.Uint16(size)), int(binary.BigEndian.Uint16(size[2:]))
	return p.checkSize(codec.ErrBadHeader)
}

// SetsOfType returns the parameter sets with the given NAL unit type.
func (p *VideoParams) SetsOfType(kind byte) (some [][]byte) {
	for _, s := range p.Sets {
		if codec.NALType(p.Codec, s[0]) == kind {
			some = append(some, s)
		}
	}
	return some
}
