// Package vod serves stored files as HLS, DASH and RTSP. A [Library] takes the place of an origin, behind the cache:
//
//	viewer ──► cache ──► Library ──► playlists, and segments muxed on request (package asset)
//	             ▲          │
//	             └──────────┘ ranges of the file ──► cache ──► Library ──► origin
//
// Each range of a file is therefore fetched once, and each segment is muxed once. In a cluster, the edge that owns the
// asset's directory does both. Segment names contain the asset's version, so a name denotes the same bytes on every
// edge and at any time. A large segment is cached in place of its range; see store_once.go.
//
// A file in a local folder is read directly instead, and each edge serves its own; see folder.
//
// Over RTSP an asset is a [Presentation], in which each viewer has its own position (package playout). It also has
// near-VOD channels, which are live streams; see [Channel]. A recording at an RTSP origin is a Presentation too, and is
// not available over HTTP (package rtspcache).
//
// Requests that match no asset go to the next upstream. No goroutine outlives the request that started it, except the
// sessions that [Library.Run] owns.
package vod

import (
	"cmp"
	"errors"
	"net/http"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"
	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/sys/egress"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/loadcache"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/internal/vod/rtspcache"
)

// A Library is a proxy.Upstream that serves VOD assets and passes other requests to the embedded Upstream.
type Library struct {
	proxy.Upstream
	// HasIndex makes player pages link back to the list. It may be set before the first request.
	HasIndex bool
	// EmbedSites is page.Player.EmbedSites. It may be set before the first request.
	EmbedSites []string
	// Converter derives AAC from other audio. It may be set before the first request.
	Converter *segmentaudio.Converter
	// OriginMetrics counts the responses of the servers that mounts name. It may be set before the first request.
	OriginMetrics *outcome.OriginMetrics

	mounts         []*mount // the first that matches a path wins
	index          mountIndex
	hasFolders     bool                // one of the mounts is local
	listings       *semaphore.Weighted // bounds the listings in progress
	log            *zap.Logger
	transport      http.RoundTripper                  // for source URLs with a host
	cache          http.RoundTripper                  // this edge's own handler chain
	assets         *loadcache.Cache[*parsedAsset]     // the index cache, by variantRef.cacheKey
	inUse          sync.Map                           // weak pointers to all live assets, by the same key
	uriTables      *loadcache.Cache[*playlistURIMap]  // by the playlist's cache path
	ladders        *loadcache.Cache[*ladder]          // by asset path
	sidecars       *loadcache.Cache[*sidecarSet]      // by asset path
	packets        *loadcache.Cache[*playout.Segment] // segments packetized for RTSP
	thumbnails     *loadcache.Cache[*Thumbnail]       // by path and version
	folderProbes   singleflight.Group
	playoutBudget  *playout.MemoryBudget        // bounds the packets that are being played
	join           string                       // see Options.NVODJoin
	channelFiles   map[string]string            // by the linear channel's path
	skipped        sync.Map                     // []error by a value of channelFiles; see SkippedAssets
	downOrigins    sync.Map                     // set of hosts that were logged as down
	loggedErrors   *hashlru.Map[string, string] // the last logged error, by asset path
	warnings       warningSet
	recordings     *loadcache.Cache[*rtspRecording] // by asset path
	recordingCache *rtspcache.Cache
	limiter        *assetOpenLimiter
}

var _ proxy.Upstream = (*Library)(nil)

// New returns a library in front of another upstream. Call ReadThrough before the first request.
func New(o Options, next proxy.Upstream, log *zap.Logger) (*Library, error) {
	mounts, err := o.parseMounts()
	files, channelsErr := o.parseChannels()
	if err = errors.Join(err, channelsErr); err != nil {
		return nil, err
	}
	logged := hashlru.New[string, string](1000)
	warnings, _ := lru.New[live.VODWarning, struct{}](maxWarnings) // fails only for a size below 1
	log = log.Named("title")
	for _, m := range mounts {
		if m.doubt != nil {
			log.Warn("a VOD path is fetched from an HTTP origin", zap.String("path", m.pathPrefix), zap.Error(m.doubt))
		}
	}
	egress.LogUnused(log, directHosts(mounts))
	window := cmp.Or(o.RTSPBuffer, defaultWindow)
	return &Library{
		Upstream:       next,
		mounts:         mounts,
		index:          indexMounts(mounts),
		hasFolders:     slices.ContainsFunc(mounts, func(m *mount) bool { return m.folder != "" }),
		listings:       semaphore.NewWeighted(maxListings),
		log:            log,
		transport:      newTransport(),
		loggedErrors:   logged,
		warnings:       warnings,
		join:           o.NVODJoin,
		channelFiles:   files,
		assets:         loadcache.New[*parsedAsset](minIndexCacheSize+int64(o.MemoryBudget)/4, log),
		uriTables:      loadcache.New[*playlistURIMap](uriCacheSize, log),
		ladders:        loadcache.New[*ladder](ladderCacheSize, log),
		sidecars:       loadcache.New[*sidecarSet](sidecarCacheSize, log),
		packets:        loadcache.New[*playout.Segment](packetCacheSize, log),
		thumbnails:     loadcache.New[*Thumbnail](thumbnailCacheSize, log),
		playoutBudget:  playout.NewBudget(int64(o.Memory)),
		recordings:     loadcache.New[*rtspRecording](recordingCacheSize, log),
		recordingCache: rtspcache.New(window.Bytes, window.Time, log),
		limiter:        newOpenLimiter(max(minOpenLimit, int64(o.MemoryBudget)/2), mounts),
	}, nil
}

// ReadThrough makes the library fetch source files through first, the proxy's first request handler, so that the HTTP
// cache stores them.
func (l *Library) ReadThrough(first proxy.Handler) { l.cache = proxy.Fetch(first, l.log) }

// HasHTTPPath reports whether an HTTP path can belong to an asset. It does not contact the origin.
func (l *Library) HasHTTPPath(path string) bool {
	entry, _ := l.find(path)
	return entry != nil && !entry.isRecording()
}

// HasRTSPPath reports whether an RTSP path can be that of an asset. It does not contact the origin.
func (l *Library) HasRTSPPath(path string) bool {
	entry, _ := l.find(path + "/")
	return entry != nil
}

// PlayoutBytes returns the memory, in bytes, of the packetized segments that RTSP viewers are playing.
func (l *Library) PlayoutBytes() int64 { return l.playoutBudget.Held() }

// A catalogEntry describes the asset at one request path: its source URLs and the options of the -vod value that
// matched.
type catalogEntry struct {
	*mount
	path string   // without a trailing slash
	urls []string // one per source file, with the wildcard of the mount's filled in
}

// find splits a request path into an asset's directory and a file name. It returns the asset's catalog entry and that
// name, or nil if the path belongs to no asset.
func (l *Library) find(at string) (*catalogEntry, string) {
	if len(l.mounts) == 0 {
		return nil, ""
	}
	dir, name := path.Split(at)
	if dir = strings.TrimSuffix(dir, "/"); !isAssetName(name) || dir == "" {
		return nil, ""
	}
	if _, _, isChannel := splitChannelPath(dir); isChannel { // a live stream, not an asset
		return nil, ""
	}
	matching := l.index.matching(dir)
	if len(matching) == 0 {
		return nil, ""
	}
	m := l.mounts[matching[0]]
	return &catalogEntry{m, dir, m.resolve(dir)}, name
}

// Fetch implements proxy.Upstream.
func (l *Library) Fetch(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	if req.Method != http.MethodGet && req.Method != http.MethodHead {
		return l.Upstream.Fetch(req, opts)
	}
	if entry, name := l.find(req.URL.Path); entry != nil && !entry.isRecording() {
		return l.serve(req, opts, entry, name)
	}
	return l.serveOther(req, opts)
}

// serveOther responds to a GET or HEAD that no asset serves, with a plain file from a local folder or from the next
// upstream.
func (l *Library) serveOther(req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	if d, at := l.findDownload(req.URL.Path); d != "" && d.hasFile(at) {
		return markOwn(l.serveLocal(req, d, at))
	}
	return l.Upstream.Fetch(req, opts)
}

// serve responds to an HTTP request for the file called name in an asset's directory.
func (l *Library) serve(
	req *http.Request, opts proxy.FetchOptions, entry *catalogEntry, name string,
) (res *http.Response, err error) {
	defer proxy.Recover(l.log, proxy.ScopeVOD, func(e error) { // most likely a malformed file has caused it
		res, err = nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: e}
	})
	at, err := l.resolveFile(req.Context(), entry, name)
	if err == nil && entry.folder != "" {
		return markOwn(l.serveLocal(req, entry.folder, at))
	} else if err == nil {
		return markOwn(l.proxyFile(req, opts, entry.mount, at))
	}
	var generated *generatedHTTPResponse
	if errors.Is(err, errNoAsset) {
		generated, err = l.respond(req, opts, entry, name)
	}
	var cause *unplayableError
	switch {
	case err == nil:
		if entry.folder != "" && generated.maxAge == playlistTTL {
			generated.maxAge = localPlaylistTTL
		}
		return markOwn(generated.toHTTP(req), nil)
	case errors.Is(err, errNoAsset):
		l.logMissing(entry)
		res, err := l.serveOther(req, opts)
		if err != nil && proxy.Refused(err).Reason == proxy.NoOrigin {
			return errorResponse(http.StatusNotFound, "The VOD asset was not found.").toHTTP(req), nil
		}
		return res, err
	case errors.Is(err, errNoSegment):
		return errorResponse(http.StatusNotFound,
			"No such segment. If the file was replaced, reload the playlist.").toHTTP(req), nil
	case errors.As(err, &cause):
		l.logUnplayable(entry, cause)
		return errorResponse(http.StatusBadGateway, "The VOD asset cannot be played: "+cause.Error()+".").toHTTP(req),
			nil
	}
	return nil, err
}

// markOwn spares a response the cache's checks of viewers, each of which would make the library read a whole segment.
func markOwn(res *http.Response, err error) (*http.Response, error) {
	if err == nil {
		res.Header.Set(proxy.OwnMediaHeader, "1")
	}
	return res, err
}

// logMissing logs the source URL of an asset that was not found, so that an operator can spot a mistake in the -vod
// option.
func (l *Library) logMissing(entry *catalogEntry) {
	if e := l.log.Check(zap.DebugLevel, "VOD asset not found at the origin"); e != nil {
		at := redact("=" + entry.urls[0])[1:]
		if entry.folder != "" {
			at = filepath.Join(string(entry.folder), nameOf(entry.urls[0]))
		}
		e.Write(zap.String("path", entry.path), zap.String("url", at))
	}
}

// logUnplayable logs why an asset is unplayable. Repeats are logged at debug level, because players keep retrying.
func (l *Library) logUnplayable(e *catalogEntry, cause error) {
	level := zap.WarnLevel
	if message, _ := l.loggedErrors.Get(e.path); message == cause.Error() {
		level = zap.DebugLevel
	}
	l.loggedErrors.Add(e.path, cause.Error())
	l.log.Log(level, "cannot play a VOD asset", zap.String("path", e.path), zap.Error(cause))
}

// respond generates the response for the file called name in an asset's directory, such as a playlist or a segment.
func (l *Library) respond(
	req *http.Request, opts proxy.FetchOptions, e *catalogEntry, name string,
) (*generatedHTTPResponse, error) {
	ctx := req.Context()
	name, isTS := hlsts.PlaylistSource(name, indexName)
	switch name {
	case "":
		return l.playerPage(ctx, e)
	case indexName:
		return l.indexPlaylist(req, e, isTS)
	case manifestName:
		return l.manifest(ctx, e, req.URL.Query())
	case nvodName:
		return l.nvodPlaylist(ctx, e, req.URL.RawQuery, isTS)
	}
	if segment, ok := hlsts.ParseSegment(name); ok {
		return l.tsSegment(req, opts, e, segment)
	}
	if path.Ext(name) == ".m3u8" {
		return l.mediaPlaylistResponse(ctx, e, name, isTS)
	}
	return l.mediaResponse(req, opts, e, name)
}
