// Package film forwards to splitter/internal/vod/asset.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package film

import (
	"context"

	"weir/splitter/internal/vod/asset"
)

// Aliases of the types that moved.
type (
	Film    = asset.Film
	File    = asset.File
	Folder  = asset.Folder
	Broken  = asset.Broken
	Segment = asset.Segment
	Taker   = asset.Taker
	Needs   = asset.Needs
	Track   = asset.Track
)

// Constants that moved.
const (
	Whole = asset.Whole
	All   = asset.All
)

// Errors that moved.
var (
	ErrNone = asset.ErrNone
)

// Open calls [asset.Open].
func Open(ctx context.Context, f File) (*Film, error) {
	return asset.Open(ctx, f)
}

// OpenVariant calls [asset.OpenVariant].
func OpenVariant(ctx context.Context, f File, n int) (*Film, error) {
	return asset.OpenVariant(ctx, f, n)
}

// Names calls [asset.Names].
func Names(ctx context.Context, f File) ([]string, error) {
	return asset.Names(ctx, f)
}

// NameOf calls [asset.NameOf].
func NameOf(uri string) string {
	return asset.NameOf(uri)
}
