package web

import (
	"bufio"
	"cmp"
	"net/http"
	"net/url"
	"slices"

	"weir/proxy"
	"weir/proxy/m3u"
)

// channelListPath is the URL of the M3U list of all streams.
const channelListPath = "/playlist.m3u"

// isChannelList reports whether path names that list, and not a source or the Icecast playlist of one.
func (s *Router) isChannelList(path string) bool {
	return path == channelListPath && s.cfg.Index && !s.cfg.Feeds.IsSource("/playlist") && !s.cfg.Feeds.IsSource(path)
}

// streamSuffixes maps the values of ?format= to the URL forms of a stream. MPEG-TS is the default, because it carries
// all audio codecs and starts at once.
var streamSuffixes = map[string]string{"": ".ts", "ts": ".ts", "hls": "/index.m3u8"}

// serveChannelList lists the live streams that the viewer may watch. It starts no pull, and reports false if the node
// has no stream at all.
func (s *Router) serveChannelList(w http.ResponseWriter, r *http.Request) bool {
	v, paths := proxy.ViewerFrom(r.Context()), s.channelPaths()
	if len(paths) == 0 {
		return false
	}
	suffix, ok := streamSuffixes[r.URL.Query().Get("format")]
	if !ok {
		s.Refuse(w, &proxy.Refusal{Reason: proxy.BadRequest, Detail: "format must be ts or hls"})
		return true
	}
	h := w.Header()
	h.Set("Content-Type", "audio/x-mpegurl; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	out, query := bufio.NewWriterSize(w, 32<<10), tokenQuery(v)
	defer out.Flush() //nolint:errcheck // the client has left
	_, err := out.WriteString(m3u.Header)
	for _, path := range paths {
		if err == nil && s.MayList(v, path) {
			m, u := s.cfg.Feeds.Metadata(path), proxy.PublicURL(r, path+suffix)
			m.Name, u.RawQuery = cmp.Or(m.Name, m.TVGID, path[1:]), query
			_, err = out.Write(m3u.AppendEntry(out.AvailableBuffer(), m, u.String()))
		}
	}
	return true
}

// channelPaths returns the paths of all live streams. Those of channel lists come last, in their provider's order.
func (s *Router) channelPaths() []string {
	feeds := s.cfg.Feeds
	paths := slices.Concat(feeds.Sources(), s.cfg.Channels)
	for _, f := range feeds.All() {
		if f.Query == "" && f.Asset == "" && f.IsOpen() {
			paths = append(paths, f.Path)
		}
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return feeds.ListOf(path).Path != "" })
	slices.Sort(paths)
	paths = slices.Compact(paths)
	for _, list := range feeds.Lists() {
		for _, path := range list.Channels {
			if feeds.ListOf(path).Path != "" { // otherwise a -source has replaced it
				paths = append(paths, path)
			}
		}
	}
	return paths
}

// tokenQuery returns the query that authenticates v in other URLs, or "". Players pass neither a password nor a cookie
// from a list on to its entries.
func tokenQuery(v *proxy.Viewer) string {
	g, ok := v.Grant.(interface{ URLToken() string })
	if !ok || g.URLToken() == "" || v.Taken == nil || len(v.Taken.Parameters) == 0 {
		return ""
	}
	return v.Taken.Parameters[0] + "=" + url.QueryEscape(g.URLToken())
}
