package live

import (
	"weir/proxy/config/source"
	"weir/proxy/monitor/stream"
)

// NoCatalog is the stream.Catalog of an upstream that has none. Any path may be a stream there.
type NoCatalog struct{}

func (NoCatalog) HasOrigins() bool                             { return true }
func (NoCatalog) SourceTarget(string) string                   { return "" }
func (NoCatalog) SourceOrigins(string) []source.FailoverOrigin { return nil }
func (NoCatalog) Lists() []source.List                         { return nil }
func (NoCatalog) ListOf(string) source.List                    { return source.List{} }
func (NoCatalog) Streams() *stream.StateTracker                { return nil }
