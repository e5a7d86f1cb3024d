package index

import (
	"context"
	"time"

	"weir/proxy/rtp"
)

// Cut is the former name of MuxSegment.
//
// Deprecated: Use [Asset.MuxSegment].
func (a *Asset) Cut(ctx context.Context, from File, n, track int, offset time.Duration) ([]byte, error) {
	return a.MuxSegment(ctx, from, n, track, offset)
}

// Lasts is the former name of Duration.
//
// Deprecated: Use [Asset.Duration].
func (a *Asset) Lasts() time.Duration { return a.Duration() }

// Longest is the former name of MaxSegmentDuration.
//
// Deprecated: Use [Asset.MaxSegmentDuration].
func (a *Asset) Longest() time.Duration { return a.MaxSegmentDuration() }

// Bits is the former name of Bitrates.
//
// Deprecated: Use [Asset.Bitrates].
func (a *Asset) Bits() (peak, average int64) { return a.Bitrates() }

// Needs is the field name under which a Track embeds its DecoderConfig.
type Needs = DecoderConfig

// A ReleasedTrack describes a track that was selected for playback. Package film exports it.
type ReleasedTrack struct {
	Needs
	Codec string // RFC 6381 codec string
	Rate  int    // timescale, in ticks per second
}

// Time converts ticks of the track to a duration.
func (t *ReleasedTrack) Time(ticks int64) time.Duration { return rtp.Duration(ticks, t.Rate) }

// Tracks returns the tracks that Samples delivers, video first.
//
// Deprecated: Use the Configs of Head, and [Asset.DecoderConfig].
func (a *Asset) Tracks() (all []ReleasedTrack) {
	for _, t := range a.tracks {
		all = append(all, ReleasedTrack{t.Decoder, t.CodecString, t.ClockRate})
	}
	return all
}
