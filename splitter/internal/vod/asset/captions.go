package asset

import (
	"bytes"
	"context"
	"slices"

	"weir/splitter/internal/format/codec"
)

// captionPeekSize is the number of bytes that are read with a large moov box, to see the start of the first frame.
const captionPeekSize = 128 << 10

// hasCaptionSEI reports whether part of a file has closed captions, or the padding that stands in for them.
func hasCaptionSEI(b []byte) bool { return bytes.Contains(b, []byte("\xb5\x00\x31GA94\x03")) }

// findCaptions sets Captions from three segments of H.264 or H.265, unless they are declared. If those have only
// padding, it assumes the primary channel.
func (a *Asset) findCaptions(ctx context.Context, f File) error {
	if a.Captions != "" || len(a.tracks[0].config.Sets) == 0 {
		return nil
	}
	var scanner codec.CaptionScanner
	scan := sampleFunc(func(data []byte, _ bool) { scanner.Scan(a.tracks[0].Codec.RTP(), data) })
	for _, n := range slices.Compact([]int{0, len(a.Segments) / 3, 2 * len(a.Segments) / 3}) {
		if err := a.readLimited(ctx, f, n, []int{0}, scan); err != nil && damageOf(err) == "" {
			return err
		}
	}
	if a.Captions = scanner.String(); a.Captions == "" && len(a.Segments) > 3 {
		a.Captions = "CC1"
	}
	return nil
}
