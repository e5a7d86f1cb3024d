package api

import (
	"cmp"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/admission"
	"weir/passthrough"
	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/manifest"
)

// StateVOD is the state of a cached or relayed stream that is not live.
const StateVOD stream.State = "vod"

// A proxiedStream is served by the cache or by pass-through. It has no feed, and is known only from its viewers.
type proxiedStream struct {
	path string
	admission.Audience
	stream.Declaration
	manifest.Health
	origins        []string
	isRTSP, isHTTP bool
	isCutOff       bool      // all origins of its pool are down
	downSince      time.Time // of the last of them
}

// proxiedStreams returns those that have viewers, by path.
func (s *Server) proxiedStreams() map[string]proxiedStream {
	all, relayed, serving := map[string]proxiedStream{}, s.relayedRTSP(), sync.OnceValue(s.servingOrigins)
	link := s.cfg.Balancer.Uplink()
	manifests, delays := link.Streams.Health(), link.Delays()
	for path, a := range s.cfg.Gate.Audiences() {
		p := relayed[path]
		p.path, p.Audience = path, a
		if slices.Max(a.Deliveries[:]) > 0 {
			s.addHTTP(&p, serving())
		}
		if h, ok := manifests[path]; ok && !p.isRTSP {
			p.Health = h
		}
		if delay := delays[stream.Key{Path: path}]; delay.Lag > p.Lag {
			p.Reception = delay
		}
		if len(p.origins) > 0 && !s.cfg.VOD.HasRTSPPath(path) {
			all[path] = p
		}
	}
	return all
}

// relayedRTSP returns the streams of the relayed RTSP sessions, by path.
func (s *Server) relayedRTSP() map[string]proxiedStream {
	relay := s.cfg.Relay
	if relay == nil {
		return nil
	}
	all, declared, received := map[string]proxiedStream{}, relay.Declarations(), relay.Receptions()
	for _, session := range relay.Status().(passthrough.Status).Sessions {
		origins := append(all[session.Path].origins, session.Origin)
		all[session.Path] = proxiedStream{
			Declaration: declared[session.Path], Health: manifest.Health{Reception: received[session.Path]},
			origins: origins, isRTSP: true,
		}
	}
	return all
}

// servingOrigins returns the HTTP origins that have recently served each file, title and folder.
func (s *Server) servingOrigins() map[string][]string {
	all := map[string][]string{}
	for _, o := range s.cfg.Balancer.Servers() {
		if !proxy.Schemes[o.Scheme].HTTP && o.Scheme != "file" {
			continue
		}
		for _, file := range o.Streams {
			for _, name := range []string{file, manifest.TrimExt(file), path.Dir(file)} {
				all[name] = append(all[name], o.Name)
			}
		}
	}
	return all
}

// addHTTP describes a stream that has HTTP viewers. If no origin is known to serve it, it names the whole pool.
func (s *Server) addHTTP(p *proxiedStream, serving map[string][]string) {
	p.isHTTP, p.isCutOff = true, !p.isRTSP
	if declared := s.cfg.Gate.Declaration(p.path); declared.HLS != "" || declared.DASH != "" {
		p.Declaration = declared
	} else if p.isFile() {
		p.IsVOD = p.kind() == KindCached || !playlist.MayBeContinuous(p.path)
	}
	for _, d := range s.cfg.Balancer.Destinations(true, &url.URL{Path: p.path}) {
		if d.State != health.Down && d.State != health.Ejected {
			p.isCutOff = false
		}
		if serving[p.path] == nil || slices.Contains(serving[p.path], d.Name) {
			p.origins = append(p.origins, d.Name)
		}
	}
	if !p.isCutOff {
		return
	}
	for _, o := range s.cfg.Balancer.Servers() {
		if slices.Contains(p.origins, o.Name) && o.Since.After(p.downSince) {
			p.downSince = o.Since
		}
	}
}

// isFile reports whether the stream is one HTTP response, and not a folder.
func (p proxiedStream) isFile() bool {
	hasManifest := p.HLS != "" || p.DASH != ""
	return p.isHTTP && !hasManifest && playlist.IsMediaFile(p.path)
}

// preview returns the path that a video element may be able to play, or "".
func (p proxiedStream) preview() string {
	if p.isFile() {
		return p.path
	}
	return p.HLS
}

func (p proxiedStream) kind() StreamKind {
	if p.Deliveries[proxy.CacheHit]+p.Deliveries[proxy.CacheMiss] > 0 {
		return KindCached
	}
	return KindRelayed
}

// isFrozen reports whether players keep getting manifests without new media.
func (p proxiedStream) isFrozen() bool { return p.HasPlayers && !p.FrozenSince.IsZero() }

func (p proxiedStream) status() stream.Status {
	switch {
	case p.isCutOff:
		return stream.Status{
			State: stream.Failed, Reason: stream.Unreachable, Since: p.downSince,
			LastError: "all of its origins are down", LastErrorAt: p.downSince,
		}
	case p.IsVOD:
		return stream.Status{State: StateVOD, Since: p.Since}
	case !p.GoneSince.IsZero():
		return stream.Status{State: stream.Idle, Since: p.GoneSince}
	case !p.FrozenSince.IsZero(): // failingStreams overrules this while it has players
		return stream.Status{State: stream.Idle, Since: p.FrozenSince}
	}
	return stream.Status{State: stream.Live, Since: p.Since}
}

func (p proxiedStream) stats() stream.Stats {
	s := stream.Stats{
		Origin: strings.Join(slices.Compact(slices.Sorted(slices.Values(p.origins))), ", "),
		Tracks: p.Adjust(p.Tracks), Reception: p.Reception,
		Viewers: p.Viewers, BitrateIn: int64(p.Egress), BitrateOut: int64(p.Egress),
	}
	if p.kind() == KindCached {
		s.BitrateIn = int64(p.MaxEgress)
	}
	return s
}

// describeProxied adds what only a cached or relayed stream has.
func (s *Server) describeProxied(r *http.Request, p proxiedStream, to *Stream) {
	to.Kind, to.DeclaredBitrate, to.Preview = p.kind(), p.Bitrate, p.preview()
	if to.Kind == KindCached {
		to.CacheHitRatio = cmp.Or(hitRatio(p.CachedBytes, p.FilledBytes), new(0.0))
		to.SparedBytes = max(p.CachedBytes-p.FilledBytes, 0)
	}
	to.URLs = s.proxiedURLs(r, p, "")
}

// proxiedURLs returns the URLs of a cached or relayed stream, which have the origin's paths, with a query.
func (s *Server) proxiedURLs(r *http.Request, p proxiedStream, query string) map[string]string {
	urls, bases := map[string]string{}, s.baseURLs(r)
	add := func(key, scheme, path string) {
		i := slices.IndexFunc(bases, func(u url.URL) bool { return strings.HasPrefix(u.Scheme, scheme) })
		if i >= 0 && path != "" {
			u := bases[i]
			u.Path += path
			u.RawQuery = query
			urls[key] = u.String()
		}
	}
	add("hls", "http", p.HLS)
	add("dash", "http", p.DASH)
	if p.isFile() {
		add("file", "http", p.path)
	}
	if p.isRTSP {
		add("rtsp", "rtsp", p.path)
	}
	return urls
}
