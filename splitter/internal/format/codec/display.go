package codec

import (
	"bytes"
	"encoding/binary"
	"fmt"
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
