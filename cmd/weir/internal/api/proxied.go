package api

import (
	"slices"
	"strings"
	"sync"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/stream"
)

// A proxiedStream is served by the cache or by pass-through. It has no feed, and is known only from its viewers.
type proxiedStream struct {
	kind     StreamKind
	stats    stream.Stats
	hitRatio *float64
}

// proxiedStreams returns those that have viewers, by path.
func (s *Server) proxiedStreams() map[string]proxiedStream {
	all, relayed := map[string]proxiedStream{}, s.relayOrigins()
	servers := sync.OnceValue(s.cfg.Balancer.Servers)
	for path, a := range s.cfg.Gate.Audiences() {
		hits, misses := float64(a.Deliveries[proxy.CacheHit]), float64(a.Deliveries[proxy.CacheMiss])
		origins, rate := relayed[path], int64(a.Egress)
		if hits+misses > 0 || a.Deliveries[proxy.Relayed] > 0 {
			origins = append(origins, httpOrigins(servers(), path)...)
		}
		if len(origins) == 0 || s.cfg.VOD.HasRTSPPath(path) {
			continue
		}
		slices.Sort(origins)
		p := proxiedStream{kind: KindRelayed, hitRatio: ratio(hits, hits+misses), stats: stream.Stats{
			Origin: strings.Join(slices.Compact(origins), ", "), Viewers: a.Viewers, BitrateIn: rate, BitrateOut: rate,
		}}
		if p.hitRatio != nil {
			p.kind, p.stats.BitrateIn = KindCached, int64(a.MaxEgress)
		}
		all[path] = p
	}
	return all
}

// relayOrigins returns the origin of each relayed RTSP session, by path.
func (s *Server) relayOrigins() map[string][]string {
	origins := map[string][]string{}
	if relay := s.part("passthrough"); relay != nil {
		for _, session := range relay.Status().(passthrough.RelayStatus).Sessions {
			origins[session.Path] = append(origins[session.Path], session.Origin)
		}
	}
	return origins
}

// httpOrigins returns the names of the HTTP servers in the pool of a path, which is that with the longest prefix.
func httpOrigins(servers []passthrough.OriginStatus, path string) (names []string) {
	pools := map[string][]string{}
	for _, o := range servers {
		if !proxy.Schemes[o.Scheme].HTTP {
			continue
		}
		if len(o.Pools) == 0 {
			o.Pools = []string{"/"}
		}
		for _, prefix := range o.Pools {
			prefix = strings.TrimSuffix(prefix, "/")
			pools[prefix] = append(pools[prefix], o.Name)
		}
	}
	for pools[path] == nil && path != "" {
		path = path[:max(strings.LastIndexByte(path, '/'), 0)]
	}
	return pools[path]
}
