package splitter

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	pathpkg "path"
	"slices"
	"strings"

	"weir/proxy"
	"weir/splitter/hls"
	"weir/splitter/page"
)

// mp4Name is what the MP4 of a feed is called, below the feed's path.
const mp4Name = "/live.mp4"

// ServeHTTP implements proxy.Handler. An output of a new kind needs a name in belowFeed, a case in serves, an output
// in each feed, and an end in bye.go. Feeds play in browsers: each has a page at its path with a slash
// behind it, and beside that an endless MP4 and HLS. What the next rung has of the same name comes first.
func (s *Splitter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.describe(w, r) || s.serveGroup(w, r) {
		return
	}
	serve, below := s.serves(r)
	if serve == nil {
		s.env.Next.ServeHTTP(w, r)
		return
	}
	if strings.HasPrefix(below, "/"+hls.Prefix) || proxy.ViewerFrom(r.Context()).Peer { // nobody else has such names, or it was looked for
		if !serve(w, r) {
			s.env.Next.ServeHTTP(w, r)
		}
		return
	}
	o, answered := s.offer(w, r, func(ctx context.Context) bool {
		if r.URL.Path == "/" { // a home page may take its time
			return false
		}
		if isGlance(below) {
			return s.running(proxy.ViewerFrom(ctx), below) != nil
		}
		if isEnding(below) && !s.knows(strings.TrimSuffix(r.URL.Path, below)) { // most such names are of files, which may be slow
			return false
		}
		_, err := s.seen(ctx, below)
		return err == nil
	})
	if !answered && !serve(w, r) && !o.replay() {
		s.env.Next.ServeHTTP(w, r)
	}
}

// belowFeed is the name that a path over HTTP adds to that of a feed, with the slash, or the ending; "" if it is none that
// feeds have.
func belowFeed(path string) string {
	i := strings.LastIndexByte(path, '/')
	if i < 0 {
		return ""
	}
	name := path[i:]
	if ending := pathpkg.Ext(name); isEnding(ending) && len(name) > len(ending)+1 && !hls.IsPackedAudio(name[1:]) {
		return ending
	}
	if i == 0 {
		return ""
	}
	if name == mp4Name || name == indexName || name == plainName || name == manifestName || isGlance(name) || strings.HasPrefix(name[1:], hls.Prefix) {
		return name
	}
	return ""
}

// isEnding reports whether feeds have files whose names are theirs with an ending.
func isEnding(ending string) bool { return ending == transportEnding || isRadio(ending) }

// serves returns what would answer a request, nil for nothing, and the name that the request adds to a feed's. The answer
// reports whether there was something to answer with.
func (s *Splitter) serves(r *http.Request) (answer func(http.ResponseWriter, *http.Request) bool, below string) {
	v := proxy.ViewerFrom(r.Context())
	if r.Method != http.MethodGet && r.Method != http.MethodHead || v.Recorded {
		return nil, ""
	}
	path := r.URL.Path
	if s.isFilm(path) {
		return nil, ""
	}
	below = belowFeed(path)
	switch {
	case v.Peer && r.Header.Get(liveField) != "" && below != "" && below != mp4Name && !isGlance(below) && !isEnding(below):
		return s.playlists, below
	case v.Peer:
		return nil, ""
	case below == mp4Name:
		return s.of(mp4Name, s.serveMP4), below
	case below == transportEnding:
		return s.of(below, s.serveTransport), below
	case isRadio(below) && proxy.OriginsOf(s.env.Upstream).Source(path): // the station itself is called /one.mp3
		return s.of("", s.serveRadio), ""
	case isRadio(below):
		return s.of(below, s.serveRadio), below
	case below == indexName && strings.Contains(r.URL.RawQuery, "_HLS_"): // ours has no parts
		return nil, ""
	case isGlance(below):
		return s.glance, below
	case below != "":
		return s.playlists, below
	case !strings.HasSuffix(path, "/") && strings.Contains(r.Header.Get("Accept"), "text/html") && s.knows(path):
		return s.toPage, ""
	case !strings.HasSuffix(path, "/") || !readsPages(r.Header.Get("Accept")):
		return nil, ""
	case path != "/":
		return s.page, ""
	case s.opt.Index != "off":
		return s.index, ""
	}
	return nil, ""
}

// knows reports whether a path is that of a configured source, of a feed that runs, or of a film. It asks no origin.
func (s *Splitter) knows(path string) bool {
	return s.isFilm(path+"/") && !strings.Contains(path[strings.LastIndexByte(path, '/'):], ".") || proxy.OriginsOf(s.env.Upstream).Source(path) || slices.ContainsFunc(s.list(), func(f *feed) bool { return f.path == path })
}

// toPage leads a browser to the feed's page when the slash was forgotten.
func (s *Splitter) toPage(w http.ResponseWriter, r *http.Request) bool {
	to := url.URL{Path: r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:] + "/", RawQuery: r.URL.RawQuery}
	http.Redirect(w, r, to.String(), http.StatusFound)
	return true
}

// readsPages reports whether a client takes HTML: browsers say so, and tools take anything.
func readsPages(accept string) bool {
	return accept == "" || accept == "*/*" || strings.Contains(accept, "text/html")
}

// own are the parameters that players of feeds over HTTP take for themselves.
var own = append(proxy.Parameters{"_hls_*"}, page.PlayerParams...)

// seen is the feed that a request over HTTP is for, below which it names something.
func (s *Splitter) seen(ctx context.Context, below string) (*feed, error) {
	v := *proxy.ViewerFrom(ctx)
	f, err := s.lookup(ctx, &v, s.nameBelow(&v, below))
	if err == nil && below != "" && below != transportEnding {
		f.apart.ready(ctx)
	}
	return f, err
}

// nameBelow is the feed that a viewer over HTTP means, whose path becomes that of the feed.
func (s *Splitter) nameBelow(v *proxy.Viewer, below string) name {
	v.Path, v.Query = strings.TrimSuffix(v.Path, below), own.Strip(v.Query)
	return s.nameOf(v, v.Taken)
}

// running is seen for those who wake no camera: nil if there is no such feed now.
func (s *Splitter) running(v *proxy.Viewer, below string) *feed {
	named := *v
	n := s.nameBelow(&named, below)
	s.mu.Lock()
	f := s.feeds[n]
	s.mu.Unlock()
	if f == nil || f.opens() || f.err != nil {
		return nil
	}
	return f
}

// unknownTo reports whether an error says that the origins have no such live stream.
func unknownTo(err error) bool {
	if errors.Is(err, errStored) {
		return true
	}
	switch proxy.Refused(err).Reason {
	case proxy.NotFound, proxy.NoOrigin, proxy.NotLive:
		return true
	}
	return false
}

// isOff reports whether an error says that the server of a configured source does not have it now, such as a station that is
// off the air.
func (s *Splitter) isOff(path string, err error) bool {
	return proxy.Refused(err).Reason == proxy.NotFound && proxy.OriginsOf(s.env.Upstream).Source(path)
}

// of returns what answers with the feed that a request names with something below it.
func (s *Splitter) of(below string, serve func(http.ResponseWriter, *http.Request, *feed)) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		f, err := s.seen(r.Context(), below)
		switch {
		case err == nil:
			serve(w, r, f)
		case unknownTo(err) && !s.isOff(strings.TrimSuffix(r.URL.Path, below), err):
			return false
		default:
			s.refuseHTTP(w, err)
		}
		return true
	}
}

// page answers for a camera that is configured also while it is off: the page tries again.
func (s *Splitter) page(w http.ResponseWriter, r *http.Request) bool {
	path := strings.TrimSuffix(r.URL.Path, "/")
	if _, err := s.seen(r.Context(), ""); err != nil && !proxy.OriginsOf(s.env.Upstream).Source(path) {
		return false
	}
	page.Player(w, r, path)
	return true
}

// index lists the feeds that run and the sources that are configured, as far as the viewer may see them. It asks
// no camera.
func (s *Splitter) index(w http.ResponseWriter, r *http.Request) bool {
	states := map[string]string{}
	for _, path := range proxy.OriginsOf(s.env.Upstream).Sources() {
		states[path] = ""
	}
	for _, f := range s.list() {
		if st := f.status(); f.query == "" && st.State != "opening" {
			states[f.path] = st.State
		}
	}
	may := func(string) bool { return true }
	if g, ok := s.env.Gate.(proxy.Chooser); ok {
		may = func(path string) bool { return g.May(proxy.ViewerFrom(r.Context()), path) }
	}
	var all []page.Stream
	for path, state := range states {
		if may(path) {
			all = append(all, page.Stream{Path: path, State: state})
		}
	}
	slices.SortFunc(all, func(a, b page.Stream) int { return cmp.Compare(a.Path, b.Path) })
	page.List(w, r, all)
	return true
}

// Hit implements proxy.Hitter for parts and segments of feeds, and for the rung to the right. Where that has nothing, a feed may.
func (s *Splitter) Hit(p *proxy.Plain) *proxy.Hit {
	if h, ours := s.hlsHit(p); ours {
		return h
	}
	next, ok := s.env.Next.(proxy.Hitter)
	if !ok {
		return nil
	}
	h := next.Hit(p)
	if h == nil || len(h.Header) <= len("HTTP/1.1 4") || h.Header[len("HTTP/1.1 ")] < '4' {
		return h
	}
	if belowFeed(p.Path) != "" || strings.HasSuffix(p.Path, "/") {
		h.Done(0)
		return nil
	}
	return h
}
