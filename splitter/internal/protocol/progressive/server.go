// Package progressive handles live streams that are one continuous HTTP response. It serves fragmented MP4 (also over a
// WebSocket), MPEG-TS, FLV, and audio as from an Icecast server, and the past of a stream as MPEG-TS or a clip. As
// sources, it reads MPEG-TS and Icecast streams. It also shares such responses of an HTTP origin among their viewers.
package progressive

import (
	"net/http"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/sys/udp"
	"weir/proxy/traffic/httprule"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/radio"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/replay"
	"weir/splitter/internal/web"
)

// Config configures the outputs.
type Config struct {
	Feeds        *live.Registry
	Router       *web.Router
	Archive      *timeshift.Archive // may be nil
	WriteTimeout time.Duration      // how long a viewer may accept no data
	Log          *zap.Logger

	// These are for the responses of HTTP origins, which are not shared if Upstream is nil.
	Upstream proxy.Upstream
	Origins  proxy.Origins
	Gate     proxy.Admitter
	Rules    func() *httprule.Set
}

type server struct {
	Config
	clips *replay.Clips
}

// Register adds the routes of the continuous outputs.
func Register(cfg Config) {
	s, r := &server{cfg, replay.NewClips(cfg.Archive, cfg.Log)}, cfg.Router
	if cfg.Upstream != nil {
		r.WrapNext(s.newResponseSharer)
	}
	const kind = proxy.RouteContinuous
	clip := web.Route{Kind: proxy.RouteClip, IsFor: s.hasClips, Serve: s.serveClip, ServePast: s.serveClip}
	for _, clip.Suffix = range []string{"/clip.mp4", "/clip.ts"} {
		r.Handle(clip)
	}
	r.Handle(
		web.Route{
			Kind: kind, Resolve: s.streamOf, Accepts: web.AcceptAll, Serve: s.serveForeignURL, ServePast: s.servePastTS,
		},
		web.Route{Kind: kind, Suffix: "/live.mp4", Elementary: true, Serve: s.withWebSocket(s.withAudio(s.serveMP4))},
		web.Route{
			Kind: kind, Suffix: ".ts", Excludes: isHLSSegment, Serve: s.withAudio(s.serveTS), ServePast: s.servePastTS,
		},
		web.Route{Kind: kind, Suffix: ".flv", Elementary: true, AwaitsStart: true, Serve: s.withAudio(s.serveFLV)},
		web.Route{Kind: kind, Suffix: web.MountSuffix, Elementary: true, Accepts: acceptsMount, Serve: s.serveMount},
		web.Route{Kind: proxy.RoutePreview, Suffix: ".m3u", Serve: s.serveM3U},
		web.Route{Kind: proxy.RoutePreview, Suffix: "/status-json.xsl", AtRoot: true, Serve: s.serveIcecastStatus},
	)
	for ext := range radio.Formats {
		r.Handle(web.Route{
			Kind: kind, Suffix: ext, Excludes: hls.IsPackedAudio, InSourcePath: true, Elementary: true,
			Serve: s.withAudio(s.serveRadio),
		})
	}
}

// isHLSSegment reports whether a name that ends in .ts is that of a segment of ts.m3u8.
func isHLSSegment(name string) bool {
	return strings.HasPrefix(name, hls.Prefix) && hlsts.IsSegment(name)
}

// streamOf returns the stream of an MPEG-TS URL in the form of another server: Flussonic's for a time, or that of udpxy
// and msd_lite, such as /udp/239.1.1.1:5004. It returns "" for other URLs, and for groups that clients may not request.
func (s *server) streamOf(path string) string {
	if group, _, ok := udp.ParseUDPXYPath(path); ok && s.Feeds.IsSource(group) {
		return group
	}
	stream, _ := s.absoluteTime(path)
	return stream
}

// serveForeignURL serves the URLs of streamOf. It ignores the query with which clients of udpxy and msd_lite set buffer
// sizes.
func (s *server) serveForeignURL(w http.ResponseWriter, r *http.Request) bool {
	if stream, _ := s.absoluteTime(r.URL.Path); stream != "" {
		return s.servePastTS(w, r)
	}
	if f, err := s.Router.OpenFeed(r.Context(), proxy.ViewerFrom(r.Context())); err != nil {
		s.Router.Refuse(w, err)
	} else {
		s.serveTS(w, r, f)
	}
	return true
}

// withAudio is Router.WithFeed, but refuses a request for AAC while that cannot be derived.
func (s *server) withAudio(serve func(http.ResponseWriter, *http.Request, *live.Feed)) web.Handler {
	return s.Router.WithFeed(func(w http.ResponseWriter, r *http.Request, f *live.Feed) {
		if live.AudioCodec(r.URL.RawQuery) == live.AudioAAC {
			f.WaitElementary(r.Context())
			if err := remux.MP4.RefuseAAC(f, r.URL.RawQuery); err != nil {
				s.Router.Refuse(w, err)
				return
			}
		}
		serve(w, r, f)
	})
}

// inLanguage returns the output with the audio that r asks for, and warns if the stream has no such audio.
func inLanguage[P remux.Packager](
	w http.ResponseWriter, r *http.Request, f *live.Feed, kind *remux.Kind[P],
) *remux.PackagerOutput[P] {
	stream, warning := kind.In(f, r.URL.RawQuery)
	addWarning(w, warning)
	return stream
}

func addWarning(w http.ResponseWriter, warning string) {
	if warning != "" {
		w.Header().Add("Weir-Warning", warning)
	}
}

// lackedAudio returns the audio codecs that an FLV client may not play. HTTP has no way to announce them, but a Weir
// of any release takes them all. One that only relays r must get the same as its own pull, to which it moves viewers.
func lackedAudio(r *http.Request) []media.Codec {
	if r.UserAgent() == "Weir" || cachecontrol.IsFromLowerTier(r.Header) {
		return nil
	}
	return flv.EnhancedAudio()
}

// serveTS serves the feed as MPEG-TS.
func (s *server) serveTS(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	stream := remux.TS.Of(f)
	if live.AudioCodec(r.URL.RawQuery) == live.AudioAAC {
		stream = inLanguage(w, r, f, remux.TS)
	}
	serveStream(s, w, r, stream,
		func(x *httpViewer, packager *mpegts.Packager, first *mpegts.PacketBurst) (err error) {
			ctx, out := s.newRawWriter(w, r, "video/mp2t")
			x.out = out
			defer func() { out.end(err == nil) }()
			if r.Method != http.MethodHead {
				err = x.streamTS(ctx, packager, first)
			}
			return err
		})
}

// serveFLV serves the feed as HTTP-FLV.
func (s *server) serveFLV(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	stream, warning := remux.FLVForPlayer(f, r.URL.RawQuery, lackedAudio(r))
	addWarning(w, warning)
	serveStream(s, w, r, stream, func(x *httpViewer, packager *flv.Packager, first *flv.Burst) (err error) {
		ctx, out := s.newRawWriter(w, r, "video/x-flv")
		x.out = out
		defer func() { out.end(err == nil) }()
		if r.Method != http.MethodHead {
			err = x.streamFLV(ctx, packager, first)
		}
		return err
	})
}

// serveMP4 serves the feed as fragmented MP4.
func (s *server) serveMP4(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	stream := inLanguage(w, r, f, remux.MP4)
	serveStream(s, w, r, stream, func(x *httpViewer, packager *mp4.Packager, first *mp4.Fragment) (err error) {
		out, ctx := s.newMP4Writer(w, r, f)
		x.out = out
		if r.URL.Query().Has("cues") {
			x.cues, _ = remux.Cues.Of(f).Acquire() // cannot fail
			defer remux.Cues.Of(f).Release(x.cues)
		}
		complete := false
		defer func() { out.end(complete) }()
		if r.Method == http.MethodHead {
			err = out.setInit(ctx, first.Head)
		} else {
			err = x.streamMP4(ctx, packager, first)
		}
		complete = err == nil
		return err
	})
}
