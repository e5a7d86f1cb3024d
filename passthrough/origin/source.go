package origin

import (
	"errors"
	"slices"
	"strings"

	"weir/passthrough/internal/catalog"
	"weir/proxy/source"
)

// errNotRelayed is returned when the relay dials a source that is not an RTSP server.
var errNotRelayed = errors.New("the source is not an RTSP server; add splitter to -mode")

// NonRelayableSources returns the paths of the sources that are not RTSP servers, and therefore need the splitter.
func (o Options) NonRelayableSources() (paths []string) {
	configs, _ := catalog.ParseSources(o.Sources) // Validate reports the errors
	for _, s := range configs {
		if !s.IsRTSP() {
			paths = append(paths, s.Source)
		}
	}
	return slices.Compact(paths)
}

// SourceTarget returns the URL and options of the source at path, credentials included, or "" if there is none.
// source.Parse takes it apart.
func (b *Balancer) SourceTarget(path string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.table.sources[path]; p != nil {
		_, target, _ := strings.Cut(p.configs[0].Raw, "=")
		return target
	}
	return b.table.listed[path]
}

// SourceOrigins returns the origins of the source at path in order of preference, or nil unless it has backups.
func (b *Balancer) SourceOrigins(path string) (all []source.FailoverOrigin) {
	b.activateListed(path) //nolint:errcheck // DialRTSP reports it
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.table.sources[path]; p != nil && len(p.configs) > 1 {
		for _, o := range p.origins {
			all = append(all, source.FailoverOrigin{
				Name: o.name, Rank: o.Rank, Server: o.server(), IsDown: o.health.Down, IsExclusive: o.Max == 1,
			})
		}
	}
	return all
}

// server identifies the server that o connects to. A URL that is not dialed shares its server with no other.
func (o *origin) server() string {
	if !o.IsDialed() {
		return o.name
	}
	return o.addr
}
