// Package asset indexes a stored media file and muxes fragmented MP4 segments from it (ISO/IEC 14496-12). It detects
// the container, whose package reads the file by byte ranges and fills in the index:
//
//	mp4file, mkvfile, tsfile, hlsfile ──► index.Builder ──► Asset ──► MuxSegment, Samples
//
// These packages decode nothing, do no HTTP, keep no media and start no goroutine. An Asset is safe for concurrent use.
// The same file yields the same segments on every edge.
package asset

import (
	"context"

	"weir/proxy/format/playlist"
	"weir/splitter/internal/format/matroska"
	"weir/splitter/internal/vod/asset/hlsfile"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/asset/mkvfile"
	"weir/splitter/internal/vod/asset/mp4file"
	"weir/splitter/internal/vod/asset/tsfile"
)

// Open indexes a file. An MP4 usually takes two reads: the start of the file, and the moov box or its remainder. For a
// multivariant playlist, Open returns the first variant.
func Open(ctx context.Context, f index.File) (*index.Asset, error) { return OpenVariant(ctx, f, 0) }

// OpenVariant is like Open, but opens variant n of a multivariant playlist. n must be less than Asset.Variants.
func OpenVariant(ctx context.Context, f index.File, n int) (*index.Asset, error) {
	return open(ctx, f, n, nil)
}

// OpenWithPlan is like Open, but follows a plan. The asset gets a version of its own.
func OpenWithPlan(ctx context.Context, f index.File, p *index.Plan) (*index.Asset, error) {
	return open(ctx, f, 0, p)
}

func open(ctx context.Context, f index.File, n int, p *index.Plan) (*index.Asset, error) {
	s := index.Source{Ctx: ctx, File: f}
	head, err := s.Peek(0, 2<<10)
	if err != nil {
		return nil, err
	}
	a := index.NewBuilder()
	a.Plan = p
	switch {
	case playlist.IsHLS(head):
		err = hlsfile.Open(a, &s, n)
	case n > 0:
		err = index.ErrNotFound
	case matroska.HasSignature(head):
		err = mkvfile.Open(a, &s)
	case tsfile.HasSignature(s.Data):
		err = tsfile.Open(a, &s)
	default:
		err = mp4file.Open(a, &s)
	}
	if err != nil {
		return nil, err
	}
	return a.Finish(&s)
}
