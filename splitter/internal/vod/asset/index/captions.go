package index

import (
	"bytes"
	"context"
	"slices"

	"weir/splitter/internal/media/codec"
)

// HasCaptionSEI reports whether part of a file has closed captions, or the padding that stands in for them.
func HasCaptionSEI(b []byte) bool { return bytes.Contains(b, []byte("\xb5\x00\x31GA94\x03")) }

// findCaptions sets Captions from three segments of H.264 or H.265, unless they are declared. If those have only
// padding, it assumes the primary channel.
func (a *Builder) findCaptions(ctx context.Context, f File) error {
	if a.Captions != "" || len(a.Tracks[0].Decoder.Sets) == 0 {
		return nil
	}
	var scanner codec.CaptionScanner
	scan := sampleFunc(func(data []byte, _ bool) { scanner.Scan(a.Tracks[0].Codec.RTP(), data) })
	for _, n := range slices.Compact([]int{0, len(a.Segments) / 3, 2 * len(a.Segments) / 3}) {
		if err := a.readLimited(ctx, f, n, []int{0}, scan); err != nil && DamageOf(err) == "" {
			return err
		}
	}
	if a.Captions = scanner.String(); a.Captions == "" && len(a.Segments) > 3 {
		a.Captions = "CC1"
	}
	return nil
}
