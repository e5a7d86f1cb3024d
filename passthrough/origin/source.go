package origin

import (
	"errors"
	"net"
	"slices"

	"go.uber.org/zap"

	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/sys/udp"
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

// HasRTMPOrigin reports whether an -origin is an RTMP server, which needs the splitter too.
func (o Options) HasRTMPOrigin() bool {
	configs, _ := catalog.ParseOrigins(o.Origins) // Validate reports the errors
	return slices.ContainsFunc(configs, func(e *catalog.Entry) bool {
		return e != nil && protocolOf(e) == rtmpProtocol
	})
}

// Always returns the sorted paths of the sources that are pulled even without viewers.
func (b *Balancer) Always() []string { return b.catalog.Always() }

// Sources returns the paths that have a -source, sorted.
func (b *Balancer) Sources() []string { return b.catalog.Paths() }

// Source reports whether path has a -source or names an allowed multicast group.
func (b *Balancer) Source(path string) bool {
	_, isGroup := b.catalog.Group(path)
	return isGroup || b.catalog.Has(path)
}

// SourceTarget returns the URL and options of the source at path, credentials included, or "" if there is none.
// source.Parse takes it apart.
func (b *Balancer) SourceTarget(path string) string { return b.catalog.Target(path) }

// SetListedSources replaces the sources from channel lists. targets maps canonical paths to URL#options, and must not
// be modified afterward. A -source with the same path takes precedence. Running sessions are not interrupted, and a
// changed target applies from the next dial. Each of lists describes the targets directly below its path.
func (b *Balancer) SetListedSources(targets map[string]string, lists ...source.List) {
	b.table.mu.Lock()
	before := b.catalog.SetListed(targets, lists)
	b.table.dropListed(func(p *pool) bool { return !b.catalog.IsCurrent(p.configs[0]) })
	b.table.mu.Unlock()
	for path := range before {
		if targets[path] == "" && !b.catalog.Has(path) {
			b.states.Remove(path)
		}
	}
}

// Lists returns the channel lists. The caller must not modify them.
func (b *Balancer) Lists() []source.List { return b.catalog.Lists() }

// ListOf returns the list that the source at path comes from. Its Path is empty if there is none.
func (b *Balancer) ListOf(path string) source.List {
	_, list := b.catalog.Listed(path)
	return list
}

// IsListed reports whether the source at path comes from a channel list.
func (b *Balancer) IsListed(path string) bool {
	target, _ := b.catalog.Listed(path)
	return target != ""
}

// SourceOrigins returns the origins of the source at path in order of preference, or nil unless it has backups.
func (b *Balancer) SourceOrigins(path string) (all []source.FailoverOrigin) {
	b.activateListed(path) //nolint:errcheck // DialRTSP reports it
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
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

// groupLink returns a link to a multicast group. The group is not a configured origin, so it has no health state.
func groupLink(g udp.ListenConfig, w proxy.DialRequest) (*proxy.Link, error) {
	if !w.AnySource {
		return nil, &proxy.Refusal{Reason: proxy.NeedsSplitter, Err: errNotRelayed}
	}
	return &proxy.Link{Conn: nopConn{}, URL: g.URL("udp"), Origin: g.At.String(), Fail: func(error) {}}, nil
}

// hintAtGroups logs, at most once a minute, that a request failed because its multicast group is not in
// -udpxy.
func (b *Balancer) hintAtGroups(path string, detail error) {
	if b.catalog.IsForbiddenGroup(path) && proxy.Refused(detail).Reason == proxy.NoOrigin {
		b.groupHint.Do(func() {
			b.log.Info("requested multicast group is not allowed; add it to -udpxy", zap.String("path", path))
		})
	}
}

// nopConn is the placeholder Conn of a link that has no connection. Only Close may be called.
type nopConn struct{ net.Conn }

// Close implements [net.Conn].
func (nopConn) Close() error { return nil }
