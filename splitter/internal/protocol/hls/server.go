// Package hls serves feeds as low-latency HLS and DASH. In a cluster, a stream is packaged only by the edge that pulls
// it from the origin; the other edges fetch from that one. role.go decides which an edge does. A planned change of the
// packager is in handover.go, and its failure in spare.go and takeover.go.
//
// Lock order: feedOutput.mu, and then playerSet.mu or spare.mu.
package hls

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/stream"
	"weir/proxy/sys/hashlru"
	"weir/proxy/sys/host"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/loadcache"
	"weir/splitter/internal/output/diagnose"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/segmented"
	"weir/splitter/internal/web"
)

// The names of the playlists and the manifest that players open first. The names of all files that they refer to start
// with hls.Prefix.
const (
	indexName    = "/index.m3u8"
	plainName    = "/plain.m3u8" // without LL-HLS, for players that handle it badly
	tsName       = "/" + hlsts.IndexName
	manifestName = "/manifest.mpd"
)

// The multivariant playlists for ?audio=aac and ts.m3u8, by the names under which edges exchange them.
const (
	aacIndexName = "/" + hls.AACPrefix + hls.LowLatencyPlaylist
	aacPlainName = "/" + hls.AACPrefix + hls.StandardPlaylist
	aacTSName    = "/" + hls.AACPrefix + hls.Prefix + "plain." + hlsts.IndexName
)

var aacNames = map[string]string{indexName: aacIndexName, plainName: aacPlainName}

// withAAC returns a respondFunc whose multivariant playlists have all audio in AAC, where the packager has such a one.
func (respond respondFunc) withAAC() respondFunc {
	return func(ctx context.Context, name string, query url.Values) (*hls.Response, error) {
		if other, ok := aacNames[name]; ok {
			if a, err := respond(ctx, other, query); !errors.Is(err, hls.ErrNotFound) {
				return a, err
			}
		}
		return respond(ctx, name, query)
	}
}

var entryNames = []string{indexName, plainName, tsName, manifestName}

// Config configures the HLS and DASH outputs.
type Config struct {
	Flags
	Feeds  *live.Registry
	Router *web.Router
	Gate   proxy.Admitter
	Log    *zap.Logger

	OldProcess proxy.OldProcess           // may be nil
	Timeshift  *timeshift.Archive         // may be nil
	Playheads  func() segmented.Playheads // see InheritPlayheads; required with Timeshift

	Linger time.Duration // how long packaging continues after the last player

	// What the outputs share. Register sets it.
	ts        tsCache
	converter *segmentaudio.Converter
	stalls    *stallDetector
	spares    *spareBudget
	watched   *sync.Map // by live.StreamKey: the last *feedOutput with a backend, also for a while after its end
}

type server struct {
	Config
	outputs   live.OutputKind[*feedOutput]
	past      pastServer
	startedAt time.Time
}

// maxContinuities is the number of streams whose playlist state is remembered after their feed has ended.
const maxContinuities = 4096

// Register adds the routes of HLS and DASH. The function that it returns must run while they are served.
func Register(cfg Config) (run func(context.Context)) {
	cfg.stalls, cfg.spares = &stallDetector{}, &spareBudget{limit: host.Budget(maxSpareBytes)}
	cfg.ts, cfg.watched = tsCache{loadcache.New[*hls.Response](maxTSBytes, cfg.Log)}, &sync.Map{}
	cfg.converter = segmentaudio.New(cfg.Feeds.Converters(), cfg.Log)
	s := &server{Config: cfg, startedAt: time.Now()}
	s.past = pastServer{
		Config: &s.Config, texts: loadcache.New[*sharedText](maxSharedTextBytes, cfg.Log),
		media: loadcache.New[*hls.Response](maxPastMediaBytes, cfg.Log),
	}
	cfg.Feeds.States.Alerts.Add(cfg.converter.Alerts)
	s.past.register()
	kept := hashlru.New[live.StreamKey, hls.PlaylistContinuity](maxContinuities)
	s.outputs.New = func(f *live.Feed) *feedOutput { return newFeedOutput(f, &s.Config, kept) }
	route := web.Route{Kind: proxy.RouteSegmented, Elementary: true, Accepts: accepts, Serve: s.serve}
	route.ServePast = s.past.serve
	for _, route.Suffix = range entryNames {
		cfg.Router.Handle(route)
	}
	route.Suffix, route.Prefix, route.Hit = "", "/"+hls.Prefix, s.serveFast
	route.ServePast = nil
	cfg.Router.Handle(route)
	short := s.redirectShortURL // its route comes last, because it matches the other playlists too
	cfg.Router.Handle(web.Route{Kind: route.Kind, Suffix: web.PlaylistSuffix, Serve: short, ServePast: short})
	return s.run
}

func (s *server) run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.stalls.run(ctx) })
	s.record(ctx)
}

// isEntry reports whether a name is one of those that players open first.
func isEntry(name string) bool { return slices.Contains(entryNames, name) }

// isMultivariant reports whether a name is an entry that players do not reload, unlike the MPD.
func isMultivariant(name string) bool { return isEntry(name) && name != manifestName }

// accepts reports whether the HLS and DASH routes serve a request. It leaves two kinds to the next mode: a peer edge's
// request for an origin's file, and a blocking reload of index.m3u8. Our index.m3u8 is a multivariant playlist, which
// players never reload that way.
func accepts(r *http.Request) bool {
	if proxy.ViewerFrom(r.Context()).Peer {
		return r.Header.Get(continuityHeader) != ""
	}
	return !strings.HasSuffix(r.URL.Path, indexName) || !strings.Contains(r.URL.RawQuery, "_HLS_")
}

// serve is the web.Handler of all HLS and DASH routes.
func (s *server) serve(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	if v.Peer && v.Route.Suffix == windowName {
		s.serveWindows(w, r, s.Feeds.Active(web.KeyOf(v)))
		return true
	}
	if v.Peer && v.Route.Suffix == copyName {
		s.serveCopy(w, r, s.Feeds.Active(web.KeyOf(v)))
		return true
	}
	if !isPlaylist(v.Route.Suffix) && s.serveEnded(w, r) {
		return true
	}
	f, err := s.openFeed(r.Context(), v)
	switch {
	case err == nil:
		s.serveFeed(w, r, f, v.Route.Suffix)
	case isSourceGone(r, err) && s.serveEnded(w, r):
	case s.Router.IsForNextMode(r, err):
		return false
	default:
		s.Router.Refuse(w, err)
	}
	return true
}

// openFeed returns the feed that v requests. A peer edge gets a running one whatever its source is, since the packager
// need not be that source.
func (s *server) openFeed(ctx context.Context, v *proxy.Viewer) (*live.Feed, error) {
	if v.Peer {
		if f := s.Feeds.Active(web.KeyOf(v)); f != nil && f.State() != live.Ended {
			f.WaitElementary(ctx)
			return f, nil
		}
	}
	return s.Router.OpenFeed(ctx, v)
}

// serveWindows hands the packaging of f, which may be nil, over to the requesting edge.
func (s *server) serveWindows(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	retrying := r.Header.Get(retryHeader)
	successor := cmp.Or(r.Header.Get(successorHeader), retrying)
	if f == nil && successor != "" && s.relayWindows(w, r) {
		return
	}
	if f == nil || successor == "" {
		s.Router.Refuse(w, &proxy.Refusal{Reason: proxy.NotFound})
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	if err := s.outputs.Of(f).handOver(w, successor, retrying != ""); err != nil {
		f.Log.Warn("handover failed", zap.String("to", successor), zap.Error(err))
	}
}

// relayWindows responds with the windows of the previous process, and reports whether that has the stream. While it
// offers them to another edge, both processes accept that edge's connections.
func (s *server) relayWindows(w http.ResponseWriter, r *http.Request) bool {
	if s.OldProcess == nil || time.Since(s.startedAt) > handoverTimeout {
		return false
	}
	body := s.OldProcess.ReadOldProcess(r.Context(), web.KeyOf(proxy.ViewerFrom(r.Context())).ID())
	if body == nil {
		return false
	}
	defer body.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	io.Copy(w, body) //nolint:errcheck // the edge reports an incomplete window
	return true
}

// serveFeed serves one request of a player.
func (s *server) serveFeed(w http.ResponseWriter, r *http.Request, f *live.Feed, name string) {
	v := proxy.ViewerFrom(r.Context())
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return
	}
	defer ticket.Close()
	out := s.outputs.Of(f)
	if v.Peer {
		out.adoptContinuity(r.Header)
	}
	if v.Peer && !out.canServePeer() {
		ticket.Failed()
		s.Router.Refuse(w, &proxy.Refusal{Reason: proxy.PeerChain})
		return
	}
	p, err := out.enter(v)
	if err != nil {
		ticket.Failed()
		s.fail(w, r, f, err)
		return
	}
	defer out.players.done(p)
	if edge := r.Header.Get(offerHeader); v.Peer && edge != "" {
		out.acceptOffer(r.Context(), edge)
		w.Header().Set(continuityHeader, out.continuity().String())
		w.WriteHeader(http.StatusNoContent)
		return
	}
	a, err := respond(w, r, out, name)
	if f.IsOver() && isPlaylist(name) { // caches would keep the header of a segment
		w.Header().Set(stream.EventOverHeader, "1")
	}
	if v.Peer && !isAbandoned(r.Context(), err) {
		w.Header().Set(continuityHeader, out.continuity().String())
		out.describeOpenSegment(w.Header())
	}
	if err != nil {
		ticket.Failed()
		s.fail(w, r, f, err)
		return
	}
	acceptEncoding := strings.Join(r.Header.Values("Accept-Encoding"), ",")
	if v.Peer {
		acceptEncoding = "" // a peerSegmentProvider passes the body on as it is
	}
	n := writeResponse(w, r, out.gzip.encodeFor(a, name, acceptEncoding, s.playerQuery(v, f.StreamKey, name)))
	ticket.Sent(n)
	p.meter.Sent(n)
}

// isAbandoned reports whether a request has failed because its packager has ended, or because it was canceled, as at
// the end of a drain. A peer then gets 503 without continuityHeader, and repeats the request at the next packager.
func isAbandoned(ctx context.Context, err error) bool {
	wasWaiting := errors.Is(err, hls.ErrTimeout) || errors.Is(err, context.Canceled)
	return errors.Is(err, hls.ErrEnded) || wasWaiting && ctx.Err() != nil
}

// fail refuses a request, unless the stream has ended meanwhile and has left the file.
func (s *server) fail(w http.ResponseWriter, r *http.Request, f *live.Feed, err error) {
	if v := proxy.ViewerFrom(r.Context()); f.State() == live.Ended && !isMultivariant(v.Route.Suffix) {
		_, openErr := s.openFeed(r.Context(), v)
		if openErr != nil && isSourceGone(r, openErr) && s.serveEnded(w, r) {
			return
		}
	}
	s.refuse(w, f, err)
}

// startTimeout is how long a new player waits for the first segment.
const startTimeout = 25 * time.Second

// respond returns the playlist, manifest or segment called name. For the files that a player opens first, it also warns
// of omitted tracks, and explains why the stream has not started in time.
func respond(w http.ResponseWriter, r *http.Request, out *feedOutput, name string) (a *hls.Response, err error) {
	if !isEntry(name) {
		return out.respond(r.Context(), name, r.URL.Query())
	}
	if err := remux.MP4.RefuseAAC(out.feed, r.URL.RawQuery); err != nil {
		return nil, err
	}
	get := out.respond
	if live.AudioCodec(r.URL.RawQuery) == live.AudioAAC {
		get = get.withAAC()
	}
	tracks := tracksOf(out.feed)
	web.WarnOfOmitted(w, &tracks)
	refused := tracks.Await(r.Context(), startTimeout, func(ctx context.Context) bool {
		a, err = get(ctx, name, r.URL.Query())
		return !errors.Is(err, hls.ErrTimeout)
	})
	if name == tsName && err == nil && a != nil {
		awaitSegments(r.Context(), a.Pieces[0], out.respond)
	}
	return asRequested(a, name, r), cmp.Or(refused, err)
}

// asRequested applies the query of r to an MPD. a may be nil.
func asRequested(a *hls.Response, name string, r *http.Request) *hls.Response {
	if name != manifestName || a == nil {
		return a
	}
	text := manifest.ForQuery(a.Pieces[0], r.URL.Query())
	return &hls.Response{Type: a.Type, Pieces: append([][]byte{text}, a.Pieces[1:]...)}
}

func tracksOf(f *live.Feed) diagnose.TrackSelection { return remux.Program.Of(f).Select() }

// writeResponse writes a response, and returns the bytes of the body that were written.
func writeResponse(w http.ResponseWriter, r *http.Request, a encodedResponse) int {
	if a.varies {
		w.Header().Add("Vary", "Accept-Encoding")
	}
	if a.gzipped {
		w.Header().Set("Content-Encoding", "gzip")
	}
	return web.WriteBody(w, r, a.Type, a.Keeps, a.Pieces...)
}

// refuse writes an error with the status code that players expect (draft-pantos-hls-rfc8216bis §6.2.5.2).
func (s *server) refuse(w http.ResponseWriter, f *live.Feed, err error) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if f.IsOver() {
		w.Header().Set(stream.EventOverHeader, "1")
	}
	refusal := (*proxy.Refusal)(nil)
	switch {
	case errors.As(err, &refusal):
	case errors.Is(err, mp4.ErrTracks):
		tracks := tracksOf(f)
		tracks.ReportOmitted()
		refusal = tracks.Refusal()
	case errors.Is(err, dash.ErrRetry):
		w.Header().Set("Cache-Control", "no-store")
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	case errors.Is(err, hls.ErrDirectives):
		refusal = &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	case errors.Is(err, hls.ErrNotFound):
		refusal = &proxy.Refusal{Reason: proxy.NotFound, Err: err}
	case errors.Is(err, hls.ErrTimeout) && f.State() == live.Up:
		refusal = &proxy.Refusal{Reason: proxy.MediaNotReady, RetryAfter: time.Second, Detail: err.Error(), Err: err}
	default:
		refusal = &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: time.Second, Err: err}
	}
	s.Router.Refuse(w, refusal)
}
