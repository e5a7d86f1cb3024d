package mpegts

import (
	"bytes"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h265"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

// A sliceHeader holds the fields of a slice header that delimit and order frames (H.264 §7.3.3, H.265 §7.3.6.1).
type sliceHeader struct {
	isFirst bool // of its picture
	isIDR   bool
	isRADL  bool // an H.265 leading picture that needs nothing before its keyframe

	// These are set only for the first slice of an H.264 picture.
	isIntra           bool
	isField, isBottom bool
	frameNum          int
	order             int // pic_order_cnt_lsb
}

func (h sliceHeader) isSecondFieldOf(first sliceHeader) bool {
	return h.isField && first.isField && h.isBottom != first.isBottom && h.frameNum == first.frameNum && !h.isIDR
}

// A sliceParser parses slice headers with the help of the stream's last SPS.
type sliceParser struct {
	raw        []byte
	sps        *h264.SPS // nil for H.265
	orderBits  int       // the size of pic_order_cnt_lsb; 0 if slices have none
	frameTicks int64     // the declared frame duration at 90 kHz, or 0
}

// learn parses a complete NAL unit if it is a new SPS.
func (p *sliceParser) learn(c rtp.Codec, nal []byte) {
	if len(nal) == 0 {
		return
	}
	if t := codec.NALType(c, nal[0]); c == rtp.H264 && t != 7 || c == rtp.H265 && t != 33 || bytes.Equal(nal, p.raw) {
		return
	}
	*p = sliceParser{raw: append(p.raw[:0], nal...)}
	var fps float64
	if c == rtp.H265 {
		if sps := new(h265.SPS); sps.Unmarshal(nal) == nil {
			fps = sps.FPS()
		}
	} else if sps := new(h264.SPS); sps.Unmarshal(nal) == nil &&
		max(sps.Log2MaxFrameNumMinus4, sps.Log2MaxPicOrderCntLsbMinus4) <= 12 {
		if p.sps, fps = sps, sps.FPS(); sps.PicOrderCntType == 0 {
			p.orderBits = int(sps.Log2MaxPicOrderCntLsbMinus4) + 4
		}
	}
	if fps >= 1 && fps <= 300 {
		p.frameTicks = int64(90000/fps + 0.5)
	}
}

// maxSliceHeader is how many bytes of a slice hold the fields of a sliceHeader.
const maxSliceHeader = 24

// parse parses the start of a slice. isComplete is false if it needs more bytes.
func (p *sliceParser) parse(c rtp.Codec, nal []byte) (h sliceHeader, isComplete bool) {
	t := codec.NALType(c, nal[0])
	switch {
	case len(nal) <= codec.NALHeaderLen(c):
		return h, false
	case c == rtp.H265:
		isFirst := nal[0]&1|nal[1]>>3 == 0 && nal[2]&0x80 != 0 // in the base layer
		return sliceHeader{isFirst: isFirst, isIDR: t == 19 || t == 20, isRADL: t == 6 || t == 7}, true
	}
	hasHeader := t != 3 && t != 4 // data partitions B and C have none
	h = sliceHeader{isFirst: hasHeader && nal[1]&0x80 != 0, isIDR: t == 5, isIntra: c.IsIntra(nal[:2])}
	if !h.isFirst || p.sps == nil {
		return h, true
	}
	r := codec.BitReader{Data: nal[1:min(len(nal), maxSliceHeader)], Pos: 1}
	if bytes.Contains(r.Data, []byte{0, 0, 3}) {
		r.Data = h264.EmulationPreventionRemove(r.Data)
	}
	r.Golomb() // slice_type
	r.Golomb() // pic_parameter_set_id
	if p.sps.SeparateColourPlaneFlag && r.Read(2) != 0 {
		h.isFirst = false
	}
	h.frameNum = r.Read(int(p.sps.Log2MaxFrameNumMinus4) + 4)
	h.isField = !p.sps.FrameMbsOnlyFlag && r.Flag()
	if h.isBottom = h.isField && r.Flag(); h.isIDR {
		r.Golomb() // idr_pic_id
	}
	h.order = r.Read(p.orderBits)
	return h, !r.Overrun() || len(nal) >= maxSliceHeader
}

// sniffVideo returns the stream type of a video PES packet that starts in a TS packet, if it begins with a delimiter or
// a parameter set of H.264 or H.265. Otherwise it returns 0.
func sniffVideo(p []byte) (streamType byte) {
	pes := codec.TSPayload(p)
	if _, b := parsePES(pes); len(b) >= 6 && pes[3]>>4 == 0xe && string(b[:4]) == "\x00\x00\x00\x01" {
		switch {
		case b[4] == 0x09 && b[5]&0x1f == 0x10, b[4]&0x9f == 0x07 && b[4] != 0x07:
			return 0x1b
		case (b[4] == 0x46 || b[4] == 0x40) && b[5] == 0x01:
			return 0x24
		}
	}
	return 0
}
