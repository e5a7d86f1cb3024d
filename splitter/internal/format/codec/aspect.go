package codec

import (
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h265"
)

// pixelAspects is indexed by aspect_ratio_idc (table E-1 of both H.264 and H.265).
var pixelAspects = [][2]uint16{
	{}, {1, 1}, {12, 11}, {10, 11}, {16, 11}, {40, 33}, {24, 11}, {20, 11}, {32, 11}, {80, 33}, {18, 11}, {15, 11},
	{64, 33}, {160, 99}, {4, 3}, {3, 2}, {2, 1},
}

// PixelAspect returns the pixel aspect ratio of whichever SPS is not nil. ok is false if it is square or unknown.
func PixelAspect(avc *h264.SPS, hevc *h265.SPS) (horizontal, vertical int, ok bool) {
	var idc uint8
	var ratio [2]uint16
	switch {
	case avc != nil && avc.VUI != nil:
		idc, ratio = avc.VUI.AspectRatioIdc, [2]uint16{avc.VUI.SarWidth, avc.VUI.SarHeight}
	case hevc != nil && hevc.VUI != nil:
		idc, ratio = hevc.VUI.AspectRatioIdc, [2]uint16{hevc.VUI.SarWidth, hevc.VUI.SarHeight}
	}
	if int(idc) < len(pixelAspects) {
		ratio = pixelAspects[idc]
	}
	return int(ratio[0]), int(ratio[1]), ratio[0] != 0 && ratio[1] != 0 && ratio[0] != ratio[1]
}
