package live

import (
	"weir/proxy"
	"weir/proxy/source"
	"weir/proxy/stream"
)

// CatalogOf returns the catalog of u or of an upstream that it wraps. It never returns nil.
func CatalogOf(u proxy.Upstream) stream.Catalog {
	switch u := u.(type) {
	case stream.Catalog:
		return u
	case proxy.UpstreamWrapper:
		return CatalogOf(u.Unwrap())
	}
	return NoCatalog{}
}

// NoCatalog is the stream.Catalog of an upstream that has none. Any path may be a stream there.
type NoCatalog struct{}

func (NoCatalog) HasOrigins() bool                             { return true }
func (NoCatalog) SourceTarget(string) string                   { return "" }
func (NoCatalog) SourceOrigins(string) []source.FailoverOrigin { return nil }
func (NoCatalog) Lists() []source.List                         { return nil }
func (NoCatalog) ListOf(string) source.List                    { return source.List{} }
func (NoCatalog) Streams() *stream.StateTracker                { return nil }
