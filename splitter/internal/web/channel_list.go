package web

import (
	"cmp"
	"io"
	"net/http"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"weir/proxy"
	"weir/proxy/config/m3u"
	"weir/proxy/config/source"
	"weir/proxy/traffic/roster"
)

// channelListPath is the URL of the M3U list of all streams.
const channelListPath = "/playlist.m3u"

// isChannelList reports whether path names that list, and not a source or the Icecast playlist of one.
func (s *Router) isChannelList(path string) bool {
	return path == channelListPath && s.cfg.Index && !s.cfg.Feeds.IsSource("/playlist") && !s.cfg.Feeds.IsSource(path)
}

// streamSuffixes maps the values of ?format= to the URL forms of a stream. MPEG-TS is the default, because it carries
// all audio codecs and starts at once.
var streamSuffixes = map[string]string{"": ".ts", "ts": ".ts", "hls": "/index.m3u8", "hls-ts": "/ts.m3u8"}

// A batch of the list ends after this many bytes or channels.
const batchBytes, batchChannels = 32 << 10, 4096

// listExports bounds what the responses to channelListPath cost together.
type listExports struct {
	// workers is held while a batch is made, but not while it is sent, so that slow readers delay no other.
	workers *semaphore.Weighted
	paths   atomic.Pointer[[]string] // the last result of unlistedPaths, which responses share while it is current
}

// run calls f when a worker is free. It aborts the response if the request is canceled while it waits.
func (e *listExports) run(r *http.Request, f func()) {
	if !e.workers.TryAcquire(1) && e.workers.Acquire(r.Context(), 1) != nil {
		panic(http.ErrAbortHandler)
	}
	defer e.workers.Release(1)
	f()
}

// serveChannelList lists the live streams that the viewer may watch. Those of channel lists come last, in their
// provider's order. It starts no pull, and reports false if the node has no stream at all.
func (s *Router) serveChannelList(w http.ResponseWriter, r *http.Request) bool {
	lists := s.cfg.Feeds.Lists()
	hasChannels := slices.ContainsFunc(lists, func(l source.List) bool { return len(l.Channels) > 0 })
	var unlisted []string
	if r.Method != http.MethodHead || !hasChannels {
		s.exports.run(r, func() { unlisted = s.unlistedPaths() })
	}
	if len(unlisted) == 0 && !hasChannels {
		return false
	}
	suffix, ok := streamSuffixes[r.URL.Query().Get("format")]
	if !ok {
		s.Refuse(w, &proxy.Refusal{Reason: proxy.BadRequest, Detail: "format must be ts, hls or hls-ts"})
		return true
	}
	h := w.Header()
	h.Set("Content-Type", "audio/x-mpegurl; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("Access-Control-Allow-Origin", "*")
	if r.Method == http.MethodHead {
		return true
	}
	out := listWriter{router: s, w: w, r: r, suffix: suffix}
	_, out.err = w.Write(m3u.AppendHeader(nil, s.guidesFor(proxy.ViewerFrom(r.Context()), lists)))
	out.write(unlisted, nil)
	for _, list := range lists {
		out.numbers = list.Numbers
		out.write(list.Channels, unlisted) // a -source replaces a channel
	}
	return true
}

// guidesFor returns the guides of the lists in which v may watch a channel.
func (s *Router) guidesFor(v *proxy.Viewer, lists []source.List) (guides []string) {
	mayList := func(path string) bool { return s.MayList(v, path) }
	for _, list := range lists {
		if len(list.Guides) > 0 && slices.ContainsFunc(list.Channels, mayList) {
			guides = append(guides, list.Guides...)
		}
	}
	return guides
}

// unlistedPaths returns the sorted paths of the live streams that come from no channel list.
func (s *Router) unlistedPaths() []string {
	feeds := s.cfg.Feeds
	paths := slices.Concat(feeds.Sources(), s.cfg.Channels, s.publishedPaths())
	for _, f := range feeds.All() {
		isStream := f.Query == "" && f.Asset == "" && f.IsOpen()
		if isStream && s.isPublic(f.Path) {
			paths = append(paths, f.Path)
		}
	}
	paths = slices.DeleteFunc(paths, func(path string) bool { return feeds.ListOf(path).Path != "" })
	paths = append(paths, feeds.Ladders(paths)...)
	slices.Sort(paths)
	paths = slices.Compact(paths)
	if last := s.exports.paths.Load(); last != nil && slices.Equal(*last, paths) {
		return *last
	}
	paths = append([]string(nil), paths...) // the array had room for all channels
	s.exports.paths.Store(&paths)
	return paths
}

// A listWriter writes the entries of one response in batches.
type listWriter struct {
	router  *Router
	w       io.Writer
	r       *http.Request
	suffix  string            // of each URL's path
	numbers map[string]string // see source.List
	batch   []byte
	err     error
}

// write writes the entries of paths, except those in the sorted slice skipped.
func (l *listWriter) write(paths, skipped []string) {
	for len(paths) > 0 && l.err == nil {
		l.router.exports.run(l.r, func() { paths = l.fill(paths, skipped) })
		_, l.err = l.w.Write(l.batch)
	}
}

// fill makes the next batch, and returns the remaining paths.
func (l *listWriter) fill(paths, skipped []string) (rest []string) {
	v := proxy.ViewerFrom(l.r.Context())
	token := urlToken(v)
	l.batch = l.batch[:0]
	for i, path := range paths {
		if i == batchChannels || len(l.batch) >= batchBytes {
			return paths[i:]
		}
		if _, isSkipped := slices.BinarySearch(skipped, path); isSkipped || !l.router.isListed(v, path) {
			continue
		}
		m, u := l.router.cfg.Feeds.Metadata(path), proxy.SignedURL(l.r, path+l.suffix, token)
		m.Name = cmp.Or(m.Name, m.TVGID, path[1:])
		e := m3u.Entry{Metadata: m, Number: l.numbers[path], URL: u.String()}
		if !isLiveOnly(v) {
			e.Catchup = l.router.cfg.Feeds.TimeshiftWindow(path)
		}
		l.batch = e.Append(l.batch)
	}
	return nil
}

func isLiveOnly(v *proxy.Viewer) bool { return v.Grant != nil && v.Grant.IsLiveOnly() }

// urlToken returns the token that authenticates v in other URLs, or "". Players pass neither a password nor a cookie
// from a list on to its entries.
func urlToken(v *proxy.Viewer) string {
	if v.Grant != nil {
		return v.Grant.URLToken()
	}
	return ""
}

// linkToken returns the token that the URL of v has, if links have it in their path, or else "".
func linkToken(v *proxy.Viewer) string {
	if v.Taken == nil || !v.Taken.InPath || v.HasRequestGrant() {
		return ""
	}
	if roster.WithoutMark(v.CredentialQuery()) != "" {
		return urlToken(v)
	}
	return v.PathToken
}
