// Package station forwards to splitter/internal/format/icy.
//
// Deprecated: This package is kept for compatibility and gets no new features.
package station

import (
	"io"
	"net/http"

	"weir/splitter/internal/format/icy"
)

// Aliases of the types that moved.
type (
	Station  = icy.Reader
	Seam     = icy.ReconnectDeduplicator
	Listener = icy.AudioSink
)

// Errors that moved.
var (
	ErrFormat = icy.ErrFormat
)

// Open calls [icy.Open].
func Open(h http.Header, body io.Reader) (*Station, error) {
	return icy.Open(h, body)
}
