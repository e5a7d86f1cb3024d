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
	mounts         []*mount
	log            *zap.Logger
	transport      http.RoundTripper               // of films that are named with their host
	cache          http.RoundTripper               // the way of an edge to what it has itself
	assets         *loadingCache[*openAsset]       // by the path of the file, and the variant
	inUse          sync.Map                        // weak pointers to all films that somebody has, likewise
	uriTables      *loadingCache[*uriTable]        // by the path of the playlist
	packets        *loadingCache[*playout.Segment] // that are played over RTSP
	playoutBudget  *playout.Budget                 // for films that somebody plays
	join           string                          // see Options
	channelFiles   map[string]string               // files that list the films of a channel, by its path
	downOrigins    sync.Map                        // hosts of origins that do not answer, which the log has been told
	loggedErrors   *lru.Cache[string, string]      // why films cannot be played, by their path, likewise
	recordings     *loadingCache[*recording]       // recordings, by path
	recordingCache *rtspcache.Cache
	limiter        *openLimiter
}

var _ proxy.UpstreamWrapper = (*Library)(nil)

// New returns titles of options that Validate has passed, before an Upstream. ReadThrough is to be called before anybody asks.
func New(o Options, next proxy.Upstream, log *zap.Logger) (*Library, error) {
	all, err := o.parseMounts()
	files, cause := o.parseChannels()
	if err = errors.Join(err, cause); err != nil {
		return nil, err
	}
	logged, _ := lru.New[string, string](1000) // errs on a size below 1 only
	log = log.Named("title")
	window := o.Window
	if window == (RecordingWindow{}) {
		window = defaultWindow
	}
	return &Library{
		Upstream: next, mounts: all, log: log, transport: newTransport(), loggedErrors: logged, join: o.Join, channelFiles: files,
		assets: newLoadingCache[*openAsset](minIndexCacheSize+int64(o.MemoryBudget)/4, log), uriTables: newLoadingCache[*uriTable](uriCacheSize, log),
		packets: newLoadingCache[*playout.Segment](packetCacheSize, log), playoutBudget: playout.NewBudget(int64(o.Memory)),
		recordings: newLoadingCache[*recording](recordingCacheSize, log), recordingCache: rtspcache.New(window.Bytes, window.Time, log),
		limiter: newOpenLimiter(max(minOpenLimit, int64(o.MemoryBudget)/2), all),
	}, nil
}

// ReadThrough has films read by way of the first rung, for the cache to keep them.
func (l *Library) ReadThrough(first proxy.Handler) { l.cache = proxy.FetchWithLog(first, l.log) }

// Unwrap implements proxy.Wrapper.
func (l *Library) Unwrap() proxy.Upstream { return l.Upstream }

// Has reports whether a path over HTTP may be about a film.
func (l *Library) HasHTTPPath(path string) bool {
	entry, _ := l.find(path)
	return entry != nil && !entry.isRecording()
}

// Shows reports whether a path over RTSP may be that of a film.
func (l *Library) HasRTSPPath(path string) bool {
	entry, _ := l.find(path + "/")
	return entry != nil
}

// Held is how many bytes of films are kept because somebody plays them over RTSP.
func (l *Library) PlayoutBytes() int64 { return l.playoutBudget.Held() }

// A work is what a path below a title means: one film, in variants.
type catalogEntry struct {
	path    string        // that of the title, without a slash at the end
	urls    []string      // URLs
	origin  string        // see mount.origin
	stagger time.Duration // between channels
	isNVOD  bool          // viewers over RTSP share them
}

// find returns the work that a path is about, and what it names there.
func (l *Library) find(at string) (*catalogEntry, string) {
	dir, name := path.Split(at)
	if dir = strings.TrimSuffix(dir, "/"); !isAssetName(name) || dir == "" {
		return nil, ""
	}
	if _, _, isChannel := splitChannelPath(dir); isChannel { // that is a live stream
		return nil, ""
	}
	for _, x := range l.mounts {
		if urls := x.resolve(dir); urls != nil {
			return &catalogEntry{dir, urls, x.origin, x.stagger, x.isNVOD}, name
		}
	}
	return nil, ""
}

// RoundTrip implements http.RoundTripper.
func (l *Library) RoundTrip(req *http.Request) (*http.Response, error) {
	entry, name := l.find(req.URL.Path)
	if entry == nil || entry.isRecording() || req.Method != http.MethodGet && req.Method != http.MethodHead {
		return l.Upstream.RoundTrip(req)
	}
	return l.serve(req, entry, name)
}

// serve responds to a request for a name in the directory of an entry.
func (l *Library) serve(req *http.Request, entry *catalogEntry, name string) (res *http.Response, err error) {
	defer proxy.Recover(l.log, proxy.ScopeVOD, func(e error) { res, err = nil, internalError(e) })
	at, err := l.resolveFile(req.Context(), entry, name)
	if err == nil {
		return l.proxyFile(req, at)
	}
	var a *response
	if errors.Is(err, errNoAsset) {
		a, err = l.respond(req.Context(), entry, name, req.URL.RawQuery)
	}
	var cause *unplayableError
	switch {
	case err == nil:
		return a.toHTTP(req), nil
	case errors.Is(err, errNoAsset):
		l.logMissing(entry)
		res, err := l.Upstream.RoundTrip(req)
		if err != nil && proxy.Refused(err).Reason == proxy.NoOrigin {
			return errorResponse(http.StatusNotFound, "There is no such film at its origin.").toHTTP(req), nil
		}
		return res, err
	case errors.Is(err, errNoSegment):
		return errorResponse(http.StatusNotFound, "The film has no such segment. If it was replaced, load its playlist again.").toHTTP(req), nil
	case errors.As(err, &cause):
		l.logUnplayable(entry, cause)
		return errorResponse(http.StatusBadGateway, "The film cannot be played: "+cause.Error()+".").toHTTP(req), nil
	}
	return nil, err
}

// tellMissing says where a film was looked for: a mistake in -splitter.title shows so.
func (l *Library) logMissing(entry *catalogEntry) {
	if e := l.log.Check(zap.DebugLevel, "no such film"); e != nil {
		e.Write(zap.String("path", entry.path), zap.String("url", redact("=" + entry.urls[0])[1:]))
	}
}

// tellBroken says in the log why a film cannot be played: once, since players ask again and again.
func (l *Library) logUnplayable(e *catalogEntry, cause error) {
	level := zap.WarnLevel
	if message, _ := l.loggedErrors.Get(e.path); message == cause.Error() {
		level = zap.DebugLevel
	}
	l.loggedErrors.Add(e.path, cause.Error())
	l.log.Log(level, "a film cannot be played", zap.String("path", e.path), zap.Error(cause))
}

// answer makes what a name stands for.
func (l *Library) respond(ctx context.Context, e *catalogEntry, name, query string) (*response, error) {
	switch name {
	case "":
		return l.playerPage(ctx, e)
	case indexName:
		return l.indexPlaylist(ctx, e)
	case manifestName:
		return l.manifest(ctx, e)
	case nvodName:
		return l.nvodPlaylist(ctx, e, query)
	}
	if channel, variant, ok := parseChannelPlaylistName(name); ok {
		return l.channelPlaylist(ctx, e, channel, variant)
	}
	return l.mediaResponse(ctx, e, name)
}

// internalError returns the refusal for a recovered panic, which most likely a malformed file has caused.
func internalError(err error) error { return &proxy.Refusal{Reason: proxy.OriginBad, Err: err} }
