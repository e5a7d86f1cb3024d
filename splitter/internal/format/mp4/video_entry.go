package mp4

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// videoConfig returns the track configuration for the given parameter sets.
func videoConfig(l *media.VideoParams, rate int) *TrackConfig {
	f := &TrackConfig{Width: l.Width, Height: l.Height}
	switch l.Codec {
	case rtp.H265:
		f.setH265(l)
	case rtp.AV1:
		f.setAV1(l)
	case rtp.VP9:
		f.setVP9(l)
	default:
		f.setH264(l)
	}
	f.Track = media.Track{Kind: media.Video, Codec: media.CodecOf(f.CodecString), ClockRate: rate}
	return f
}

// VideoRecord returns the decoder configuration record for the given parameter sets: the payload of an avcC, hvcC, av1C
// or vpcC box.
func VideoRecord(l *media.VideoParams) []byte {
	const boxHeader, entryFields = 8, 78
	config := videoConfig(l, 0).Entry[boxHeader+entryFields:]
	return config[boxHeader:binary.BigEndian.Uint32(config)]
}

// setAV1 sets the codec string and a sample entry with an av1C box ("AV1 Codec ISO Media File Format Binding" §2.3).
func (c *TrackConfig) setAV1(l *media.VideoParams) {
	av1, _ := codec.ParseAV1(l.Sets[0])
	c.CodecString, c.Entry = av1.Codec, c.visualSampleEntry("av01", box("av1C", av1.Record[:], l.Sets[0]))
}

// setVP9 sets the codec string and a sample entry with a vpcC box ("VP Codec ISO Media File Format Binding" §2.2).
func (c *TrackConfig) setVP9(l *media.VideoParams) {
	record := l.Sets[0][:codec.VP9RecordLen]
	c.CodecString = fmt.Sprintf("vp09.%02d.%02d.%02d", record[0], record[1], record[2]>>4)
	c.Entry = c.visualSampleEntry("vp09", fullBox("vpcC", 1, 0, record))
}

// pasp returns a box with the pixel aspect ratio (ISO/IEC 14496-12 §12.1.4), or nil for square pixels. Browsers ignore
// the ratio in the SPS.
func pasp(l *media.VideoParams) []byte {
	if h, v, ok := codec.PixelAspect(l.H264, l.H265); ok {
		return box("pasp", uint32s(h, v))
	}
	return nil
}

// setH264 sets the codec string and a sample entry with an avcC box (ISO/IEC 14496-15 §5.3.3).
func (c *TrackConfig) setH264(l *media.VideoParams) {
	s, p := l.SetsOfType(7), l.SetsOfType(8)
	info := s[0][1:4] // profile, constraint flags, level
	c.CodecString = fmt.Sprintf("avc1.%X", info)
	config := append([]byte{1, info[0], info[1], info[2], 0xff, 0xe0 | byte(len(s))}, lengthPrefixed(s)...)
	config = append(append(config, byte(len(p))), lengthPrefixed(p)...)
	if info[0] != 66 && info[0] != 77 && info[0] != 88 {
		sps := l.H264
		config = append(config, 0xfc|byte(sps.ChromaFormatIdc), 0xf8|byte(sps.BitDepthLumaMinus8),
			0xf8|byte(sps.BitDepthChromaMinus8), 0)
	}
	c.Entry = c.visualSampleEntry("avc1", append(box("avcC", config), pasp(l)...))
}

// setH265 sets the codec string and a sample entry with an hvcC box (ISO/IEC 14496-15 §8.3.3).
func (c *TrackConfig) setH265(l *media.VideoParams) {
	sps, plain := l.H265, h264.EmulationPreventionRemove(l.SetsOfType(33)[0])
	info := plain[3:15] // profile, compatibility flags, constraint flags, level
	c.CodecString = h265Codec(info)
	config := append([]byte{1}, info...)
	config = append(config, 0xf0, 0, 0xfc, 0xfc|byte(sps.ChromaFormatIdc), 0xf8|byte(sps.BitDepthLumaMinus8),
		0xf8|byte(sps.BitDepthChromaMinus8),
		0, 0, (sps.MaxSubLayersMinus1+1)<<3|plain[2]&1<<2|3, 3)
	for _, kind := range []byte{32, 33, 34} {
		of := l.SetsOfType(kind)
		config = append(be16(append(config, 0x80|kind), len(of)), lengthPrefixed(of)...)
	}
	c.Entry = c.visualSampleEntry("hvc1", append(box("hvcC", config), pasp(l)...))
}

// h265Codec returns the codec string for an H.265 profile_tier_level (ISO/IEC 14496-15 §E.3).
func h265Codec(info []byte) string {
	compatible := binary.BigEndian.Uint32(info[1:])
	tier := "L"
	if info[0]&0x20 != 0 {
		tier = "H"
	}
	name := fmt.Sprintf("hvc1.%s%d.%X.%s%d", []string{"", "A", "B", "C"}[info[0]>>6], info[0]&31,
		bits.Reverse32(compatible), tier, info[11])
	for _, c := range bytes.TrimRight(info[5:11], "\x00") { // the constraint flags
		name += fmt.Sprintf(".%X", c)
	}
	return name
}

// visualSampleEntry returns a video sample entry (ISO/IEC 14496-12 §12.1.3) that ends with the boxes in config.
func (c *TrackConfig) visualSampleEntry(kind string, config []byte) []byte {
	return box(kind, uint16s(0, 0, 0, 1), make([]byte, 16), uint16s(c.Width, c.Height),
		uint32s(72<<16, 72<<16, 0), uint16s(1),
		make([]byte, 32), uint16s(24, 0xffff), config)
}

// lengthPrefixed concatenates parameter sets, each after its 16-bit length.
func lengthPrefixed(sets [][]byte) (b []byte) {
	for _, s := range sets {
		b = append(be16(b, len(s)), s...)
	}
	return b
}
