package mpegts

import (
	"weir/proxy/rtp"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/media"
)

func videoStreamType(c media.Codec) streamType {
	switch c.RTP() {
	case rtp.H265:
		return streamType{0x24, registration("HEVC")}
	case rtp.MPEG:
		return streamType{0x02, nil}
	}
	return streamType{0x1b, nil}
}

// appendAnnexB appends a frame in Annex B format, after an access unit delimiter. A keyframe without an SPS gets the
// parameter sets. MPEG-2 video is appended unchanged.
func appendAnnexB(b []byte, f *media.Frame) []byte {
	c := f.Video.Codec
	switch c {
	case rtp.MPEG:
		return append(b, f.Data...)
	case rtp.H265:
		b = append(b, 0, 0, 0, 1, 35<<1, 1, 0x50)
	default:
		b = append(b, 0, 0, 0, 1, 9, 0xf0)
	}
	if f.IsKey && !codec.HasSPS(c, f.Data) {
		for _, s := range f.Video.Sets {
			b = append(append(b, 0, 0, 0, 1), s...)
		}
	}
	for nal := range codec.NALUnits(f.Data) {
		if !codec.IsDelimiter(c, nal) {
			b = append(append(b, 0, 0, 0, 1), nal...)
		}
	}
	return b
}
