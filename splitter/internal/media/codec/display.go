package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h264"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/h265"
)

// A VideoGeometry is the geometry of a video track, for playlists and manifests.
type VideoGeometry struct {
	width, height      int64 // in coded pixels
	hSpacing, vSpacing int64 // the pixel aspect ratio
}

// DisplayOf returns the geometry of video with the given coded size and init segment. Pixels are square unless the
// init segment has a pasp box (ISO/IEC 14496-12 §12.1.4).
func DisplayOf(width, height int, init []byte) VideoGeometry {
	d := VideoGeometry{int64(width), int64(height), 1, 1}
	if _, b, _ := bytes.Cut(init, []byte("\x00\x00\x00\x10pasp")); len(b) >= 8 {
		if h, v := int64(binary.BigEndian.Uint32(b)), int64(binary.BigEndian.Uint32(b[4:])); h > 0 && v > 0 {
			d.hSpacing, d.vSpacing = h, v
		}
	}
	return d
}

// Width returns the width in square pixels.
func (d VideoGeometry) Width() int64 { return max((d.width*d.hSpacing+d.vSpacing/2)/d.vSpacing, 1) }

// Resolution returns the RESOLUTION attribute of HLS: the size at which to display the video (RFC 8216 §4.3.4.2).
func (d VideoGeometry) Resolution() string {
	return fmt.Sprintf("%dx%d", d.Width(), d.height)
}

// IsAnamorphic reports whether the pixels are not square.
func (d VideoGeometry) IsAnamorphic() bool { return d.hSpacing != d.vSpacing }

// SAR returns the sar attribute of DASH: the aspect ratio of a pixel.
func (d VideoGeometry) SAR() string { return ratio(d.hSpacing, d.vSpacing) }

// PAR returns the par attribute of DASH: the aspect ratio of the picture.
func (d VideoGeometry) PAR() string { return ratio(d.width*d.hSpacing, d.height*d.vSpacing) }

// ratio formats x:y in lowest terms. x must be positive.
func ratio(x, y int64) string {
	gcd := x
	for rest := y; rest != 0; {
		gcd, rest = rest, gcd%rest
	}
	return fmt.Sprintf("%d:%d", x/gcd, y/gcd)
}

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

// RoundFrameRate rounds a rate such as 24.999 to an integer. It leaves 29.97 as it is.
func RoundFrameRate(rate float64) float64 {
	if whole := math.Round(rate); math.Abs(rate-whole) < whole/2000 {
		return whole
	}
	return rate
}
