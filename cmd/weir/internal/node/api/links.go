package api

import (
	"maps"
	"net/http"
	"net/url"
	"slices"

	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/stream"
)

// vodURLKeys name the playback URLs that a VOD asset has. The others are for live streams.
var vodURLKeys = []string{"player", "hls", "hls_ts", "dash", "rtsp"}

// linkURLs returns the URLs at which a token plays the stream that it is signed for. The query of k has the token.
func (s *Server) linkURLs(r *http.Request, k stream.Key) map[string]string {
	urls := s.playbackURLs(r, k, nil)
	if s.isSplit(k.Path) {
		return urls
	}
	if s.cfg.VOD.IsFolder(k.Path + "/") {
		return map[string]string{"player": urls["player"]}
	}
	if s.cfg.VOD.HasRTSPPath(k.Path) {
		maps.DeleteFunc(urls, func(key, _ string) bool { return !slices.Contains(vodURLKeys, key) })
		return urls
	}
	p, ok := s.proxiedAt(k.Path)
	if !ok {
		return urls
	}
	if !s.opensManifest(k.Path, p.HLS) {
		p.HLS = ""
	}
	if !s.opensManifest(k.Path, p.DASH) {
		p.DASH = ""
	}
	return s.proxiedURLs(r, p, k.Query)
}

// isSplit reports whether the splitter has a live stream at path, which is configured or running.
func (s *Server) isSplit(path string) bool {
	if s.cfg.Splitter == nil {
		return false
	}
	if ladder, _ := s.ladderOf(path); ladder == path {
		return true
	}
	if s.sourceTarget(path) != "" || slices.Contains(s.channels, path) {
		return true
	}
	return slices.ContainsFunc(s.running(), func(r stream.ActiveStream) bool { return r.Path == path && !r.IsResponse })
}

// proxiedAt returns the cached or relayed stream at a path where the splitter has none. Unlike proxiedStreams, it needs
// no viewers, unless the splitter could start a stream there.
func (s *Server) proxiedAt(path string) (p proxiedStream, ok bool) {
	at := &url.URL{Path: path}
	hasLiveOrigin := len(s.cfg.Balancer.Destinations(false, at)) > 0
	p.path = path
	if len(s.cfg.Balancer.Destinations(true, at)) > 0 {
		s.addHTTP(&p, nil)
	}
	hasHTTPURL := p.HLS != "" || p.DASH != "" || p.isFile()
	maySplit := s.cfg.Splitter != nil && (hasLiveOrigin || s.cfg.Splitter.AcceptsPublishers(path))
	if !maySplit {
		p.isRTSP = hasLiveOrigin && !hasHTTPURL
		return p, p.isHTTP || p.isRTSP
	}
	if _, isRelayed := s.relayedRTSP()[path]; !isRelayed && !hasHTTPURL {
		return p, false // without the pass over all viewers, since a site may request a link for each visitor
	}
	p, ok = s.proxiedStreams()[path]
	return p, ok
}

// opensManifest reports whether a token for a stream opens an origin's manifest. One that lies beside the stream's
// path, as /hls/cam.m3u8 does, needs the rule option flat.
func (s *Server) opensManifest(stream, manifest string) bool {
	if manifest == "" {
		return false
	}
	if flat, _ := s.cfg.Rules().FlatStream(manifest, (&url.URL{Path: manifest}).EscapedPath()); flat != "" {
		return pathrule.IsUnder(flat, stream)
	}
	return pathrule.IsUnder(manifest, stream)
}
