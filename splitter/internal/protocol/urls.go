package protocol

import (
	"net/url"
	"slices"
	"strings"

	"weir/proxy/monitor/stream"
)

// A playbackURL describes one of the URLs that the API lists for a stream.
type playbackURL struct {
	key    string // in the API's JSON
	scheme string // of the listener; its form with TLS matches too
	suffix string // after the stream's path

	needs  string                                 // another listener that the node must have
	track  string                                 // a track that the stream must have, as TYPE/CODEC
	format func(host string, k stream.Key) string // for a URL that is not the path and a suffix
}

// PlaybackURLs returns the URLs of a stream by their keys in the API. Each listener has its name as its scheme, a
// host with a port, and maybe a path prefix. The first listener of a protocol wins.
func PlaybackURLs(listeners []url.URL, k stream.Key, tracks []stream.Track) map[string]string {
	urls := map[string]string{}
	for _, p := range protocols {
		for _, u := range p.urls {
			i := indexListener(listeners, u.scheme)
			if i >= 0 && urls[u.key] == "" && u.isAvailable(listeners, tracks) {
				urls[u.key] = u.at(listeners[i], k)
			}
		}
	}
	return urls
}

func indexListener(listeners []url.URL, scheme string) int {
	return slices.IndexFunc(listeners, func(l url.URL) bool { return strings.TrimSuffix(l.Scheme, "s") == scheme })
}

func (u playbackURL) isAvailable(listeners []url.URL, tracks []stream.Track) bool {
	if u.needs != "" && indexListener(listeners, u.needs) < 0 {
		return false
	}
	isNeeded := func(t stream.Track) bool { return t.Type+"/"+t.Codec == u.track }
	return u.track == "" || slices.ContainsFunc(tracks, isNeeded)
}

func (u playbackURL) at(listener url.URL, k stream.Key) string {
	if u.format != nil {
		return u.format(listener.Host, k)
	}
	listener.Path, listener.RawQuery = listener.Path+k.Path+u.suffix, k.Query
	return listener.String()
}
