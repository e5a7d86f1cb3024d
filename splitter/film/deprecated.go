// Package film forwards to splitter/internal/vod/asset.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package film

import (
	"context"

	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/asset/index"
)

// Aliases of the types that moved.
type (
	Film    = asset.Asset
	File    = asset.File
	Folder  = asset.PlaylistFile
	Broken  = asset.FormatError
	Segment = asset.Segment
	Taker   = asset.SampleSink
	Needs   = asset.DecoderConfig
	Track   = index.ReleasedTrack
)

// Constants that moved.
const (
	Whole = asset.WholeFile
	All   = asset.AllTracks
)

// Errors that moved.
var (
	ErrNone = asset.ErrNotFound
)

// Open calls [asset.Open].
func Open(ctx context.Context, f File) (*Film, error) {
	return asset.Open(ctx, f)
}

// OpenVariant calls [asset.OpenVariant].
func OpenVariant(ctx context.Context, f File, n int) (*Film, error) {
	return asset.OpenVariant(ctx, f, n)
}

// Names calls [asset.ReferencedURIs].
func Names(ctx context.Context, f File) ([]string, error) {
	return asset.ReferencedURIs(ctx, f)
}

// NameOf calls [asset.DisplayName].
func NameOf(uri string) string {
	return asset.DisplayName(uri)
}
