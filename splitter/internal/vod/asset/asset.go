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

// Types of the index.
type (
	Alternate     = index.Alternate
	Asset         = index.Asset
	DecoderConfig = index.DecoderConfig
	File          = index.File
	FormatError   = index.FormatError
	MuxedFile     = index.MuxedFile
	Plan          = index.Plan
	PlaylistFile  = index.PlaylistFile
	SampleSink    = index.SampleSink
	Segment       = index.Segment
	TrackInfo     = index.TrackInfo
)

// Constants of the index.
const (
	AllTracks    = index.AllTracks
	TextRevision = index.TextRevision
	WholeFile    = index.WholeFile
)

// Variables and functions of the index and of playlists.
var (
	ErrNotFound    = index.ErrNotFound
	StartDate      = index.StartDate
	AreAligned     = index.AreAligned
	CheckPlayable  = index.CheckPlayable
	CommonPlan     = index.CommonPlan
	DisplayName    = hlsfile.DisplayName
	ReferencedURIs = hlsfile.ReferencedURIs
)

// Open indexes a file. An MP4 usually takes two reads: the start of the file, and the moov box or its remainder. For a
// multivariant playlist, Open returns the first variant.
func Open(ctx context.Context, f File) (*Asset, error) { return OpenVariant(ctx, f, 0) }

// OpenVariant is like Open, but opens variant n of a multivariant playlist. n must be less than Asset.Variants.
func OpenVariant(ctx context.Context, f File, n int) (*Asset, error) {
	return open(ctx, f, n, nil)
}

// OpenWithPlan is like Open, but follows a plan. The asset gets a version of its own.
func OpenWithPlan(ctx context.Context, f File, p *Plan) (*Asset, error) {
	return open(ctx, f, 0, p)
}

func open(ctx context.Context, f File, n int, p *Plan) (*Asset, error) {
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
		err = ErrNotFound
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
