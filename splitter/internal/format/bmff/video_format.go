package bmff

import (
	"cmp"
	"math"

	box "github.com/Eyevinn/mp4ff/mp4"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A VideoFormat holds what manifests need to know about the coding of a video track.
type VideoFormat struct {
	Transfer int // transfer characteristics (ITU-T H.273 table 3); 0 if undeclared

	isInterlaced bool    // an H.264 sample may be a frame or a field
	isFieldCoded bool    // every H.265 sample is a field
	declaredRate float64 // frames per second according to the SPS; 0 if undeclared
}

// Transfer characteristics.
const (
	transferUnspecified = 2
	transferPQ          = 16
	transferHLG         = 18
)

// VideoFormatOf returns the format of the first track of an init segment, or the zero value if that is not video.
func VideoFormatOf(init []byte) (f VideoFormat) {
	m, err := ReadMovie(init)
	if err != nil || len(m.Traks) == 0 || m.Traks[0].Kind != media.Video {
		return f
	}
	x, _ := decodeVisualEntry(m.Traks[0].Entries[0].raw)
	switch c := NALCodec(x); {
	case c != rtp.Other:
		f.readSPS(c, ParameterSets(x))
	case x.VppC != nil:
		f.Transfer = int(x.VppC.TransferCharacteristics)
	case x.Av1C != nil:
		config, _ := codec.ParseAV1(x.Av1C.ConfigOBUs)
		f.Transfer = config.Transfer
	}
	for _, child := range x.Children { // colr overrides the bitstream (ISO/IEC 14496-12 §12.1.5.1)
		if colr, ok := child.(*box.ColrBox); ok && colr.TransferCharacteristics != transferUnspecified {
			f.Transfer = cmp.Or(int(colr.TransferCharacteristics), f.Transfer)
		}
	}
	return f
}

func (f *VideoFormat) readSPS(c rtp.Codec, sets [][]byte) {
	p, _ := media.ParseVideoParams(c, sets)
	if sps := p.H264; sps != nil {
		f.isInterlaced, f.declaredRate = !sps.FrameMbsOnlyFlag, sps.FPS()
		if sps.VUI != nil {
			f.Transfer = int(sps.VUI.TransferCharacteristics)
		}
	}
	if sps := p.H265; sps != nil && sps.VUI != nil {
		f.Transfer, f.isFieldCoded = int(sps.VUI.TransferCharacteristics), sps.VUI.FieldSeqFlag
	}
}

// Range returns the VIDEO-RANGE attribute of HLS: "PQ" or "HLG", or "" for SDR.
func (f VideoFormat) Range() string {
	switch f.Transfer {
	case transferPQ:
		return "PQ"
	case transferHLG:
		return "HLG"
	}
	return ""
}

// FrameRate converts samples per second to frames per second. They differ if the fields of interlaced video are
// separate samples.
func (f VideoFormat) FrameRate(sampleRate float64) float64 {
	const maxInterlacedRate = 45 // no interlaced format has more than 30 frames per second
	isTwice := math.Abs(sampleRate-2*f.declaredRate) < sampleRate/10
	if f.isFieldCoded || f.isInterlaced && (isTwice || f.declaredRate == 0 && sampleRate > maxInterlacedRate) {
		return sampleRate / 2
	}
	return sampleRate
}
