// Package title has stored films as HLS, DASH and RTSP. It stands where an origin would, behind the cache:
//
//	viewer ──► cache ──► Titles ──► playlists, and segments that are cut when somebody asks (package film)
//	             ▲          │
//	             └──────────┘ ranges of the film ──► cache ──► Titles ──► its origin
//
// So a film is fetched once, in slices, and each segment is cut once. In a cluster the edge that owns the film's folder does both:
// all that is in a folder is named as pieces of a stream are. Names of segments have the film's version: the same name is the same bytes,
// on every edge and for ever.
//
// Over RTSP a film is a Show, of which each viewer has a place of their own (package reel). Near on demand it has channels, too, which are
// live streams (Channel).
//
// A recording that its origin plays over RTSP is a Show, too, and nothing over HTTP (package tape).
//
// What the films of a title lack is asked of the origins, as if there were no title. No goroutine outlives the request that
// started it, but for those of recordings (Run).
package vod

import (
	"context"
	"errors"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/internal/vod/rtspcache"
)

// Titles is an Upstream that has films besides what is behind it.
type Library struct {
	proxy.Upstream
	all     []*title
	log     *zap.Logger
	origins http.RoundTripper          // of films that are named with their host
	cached  http.RoundTripper          // the way of an edge to what it has itself
	films   *shelf[*opened]            // by the path of the file, and the variant
	held    sync.Map                   // weak pointers to all films that somebody has, likewise
	named   *shelf[*names]             // by the path of the playlist
	pieces  *shelf[*playout.Segment]   // that are played over RTSP
	played  *playout.Budget            // for films that somebody plays
	join    string                     // see Options
	lists   map[string]string          // files that list the films of a channel, by its path
	down    sync.Map                   // hosts of origins that do not answer, which the log has been told
	broken  *lru.Cache[string, string] // why films cannot be played, by their path, likewise
	tapes   *shelf[*recording]         // recordings, by path
	room    *rtspcache.Cache
	limiter *openLimiter
}

var _ proxy.UpstreamWrapper = (*Library)(nil)

// New returns titles of options that Validate has passed, before an Upstream. ReadThrough is to be called before anybody asks.
func New(o Options, behind proxy.Upstream, log *zap.Logger) (*Library, error) {
	all, err := o.titles()
	lists, wrong := o.channels()
	if err = errors.Join(err, wrong); err != nil {
		return nil, err
	}
	broken, _ := lru.New[string, string](1000) // errs on a size below 1 only
	log = log.Named("title")
	window := o.Window
	if window == (RecordingWindow{}) {
		window = usualWindow
	}
	return &Library{
		Upstream: behind, all: all, log: log, origins: newTransport(), broken: broken, join: o.Join, lists: lists,
		films: newShelf[*opened](minIndexCacheSize+int64(o.MemoryBudget)/4, log), named: newShelf[*names](nameRoom, log),
		pieces: newShelf[*playout.Segment](pieceRoom, log), played: playout.NewBudget(int64(o.Memory)),
		tapes: newShelf[*recording](recordingCacheSize, log), room: rtspcache.New(window.Bytes, window.Time, log),
		limiter: newOpenLimiter(max(minOpenLimit, int64(o.MemoryBudget)/2), all),
	}, nil
}

// ReadThrough has films read by way of the first rung, for the cache to keep them.
func (t *Library) ReadThrough(first proxy.Handler) { t.cached = proxy.FetchWithLog(first, t.log) }

// Unwrap implements proxy.Wrapper.
func (t *Library) Unwrap() proxy.Upstream { return t.Upstream }

// Has reports whether a path over HTTP may be about a film.
func (t *Library) HasHTTPPath(path string) bool {
	w, _ := t.find(path)
	return w != nil && !w.recorded()
}

// Shows reports whether a path over RTSP may be that of a film.
func (t *Library) HasRTSPPath(path string) bool {
	w, _ := t.find(path + "/")
	return w != nil
}

// Held is how many bytes of films are kept because somebody plays them over RTSP.
func (t *Library) PlayoutBytes() int64 { return t.played.Held() }

// A work is what a path below a title means: one film, in variants.
type work struct {
	path   string        // that of the title, without a slash at the end
	films  []string      // URLs
	origin string        // see mount.origin
	every  time.Duration // between channels
	near   bool          // viewers over RTSP share them
}

// find returns the work that a path is about, and what it names there.
func (t *Library) find(at string) (*work, string) {
	folder, name := path.Split(at)
	if folder = strings.TrimSuffix(folder, "/"); !ours(name) || folder == "" {
		return nil, ""
	}
	if _, _, is := splitChannel(folder); is { // that is a live stream
		return nil, ""
	}
	for _, x := range t.all {
		if films := x.films(folder); films != nil {
			return &work{folder, films, x.origin, x.every, x.near}, name
		}
	}
	return nil, ""
}

// RoundTrip implements http.RoundTripper.
func (t *Library) RoundTrip(req *http.Request) (*http.Response, error) {
	w, name := t.find(req.URL.Path)
	if w == nil || w.recorded() || req.Method != http.MethodGet && req.Method != http.MethodHead {
		return t.Upstream.RoundTrip(req)
	}
	return t.serve(req, w, name)
}

// serve responds to a request for a name in the directory of an entry.
func (t *Library) serve(req *http.Request, w *work, name string) (res *http.Response, err error) {
	defer proxy.Recover(t.log, proxy.ScopeVOD, func(e error) { res, err = nil, internalError(e) })
	at, err := t.locate(req.Context(), w, name)
	if err == nil {
		return t.fromOrigin(req, at)
	}
	var a *answer
	if errors.Is(err, errNoFilm) {
		a, err = t.answer(req.Context(), w, name, req.URL.RawQuery)
	}
	var wrong *unplayable
	switch {
	case err == nil:
		return a.response(req), nil
	case errors.Is(err, errNoFilm):
		t.tellMissing(w)
		res, err := t.Upstream.RoundTrip(req)
		if err != nil && proxy.Refused(err).Reason == proxy.NoOrigin {
			return refusal(http.StatusNotFound, "There is no such film at its origin.").response(req), nil
		}
		return res, err
	case errors.Is(err, errNoPiece):
		return refusal(http.StatusNotFound, "The film has no such segment. If it was replaced, load its playlist again.").response(req), nil
	case errors.As(err, &wrong):
		t.tellBroken(w, wrong)
		return refusal(http.StatusBadGateway, "The film cannot be played: "+wrong.Error()+".").response(req), nil
	}
	return nil, err
}

// tellMissing says where a film was looked for: a mistake in -splitter.title shows so.
func (t *Library) tellMissing(w *work) {
	if e := t.log.Check(zap.DebugLevel, "no such film"); e != nil {
		e.Write(zap.String("path", w.path), zap.String("url", redact("=" + w.films[0])[1:]))
	}
}

// tellBroken says in the log why a film cannot be played: once, since players ask again and again.
func (t *Library) tellBroken(w *work, wrong error) {
	level := zap.WarnLevel
	if said, _ := t.broken.Get(w.path); said == wrong.Error() {
		level = zap.DebugLevel
	}
	t.broken.Add(w.path, wrong.Error())
	t.log.Log(level, "a film cannot be played", zap.String("path", w.path), zap.Error(wrong))
}

// answer makes what a name stands for.
func (t *Library) answer(ctx context.Context, w *work, name, query string) (*answer, error) {
	switch name {
	case "":
		return t.page(ctx, w)
	case indexName:
		return t.index(ctx, w)
	case manifestName:
		return t.manifest(ctx, w)
	case nearName:
		return t.near(ctx, w, query)
	}
	if channel, variant, ok := parseChannel(name); ok {
		return t.channel(ctx, w, channel, variant)
	}
	return t.piece(ctx, w, name)
}

// internalError returns the refusal for a recovered panic, which most likely a malformed file has caused.
func internalError(err error) error { return &proxy.Refusal{Reason: proxy.OriginBad, Err: err} }
