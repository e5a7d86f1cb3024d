package hls

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/hlsts"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/loadcache"
	"weir/splitter/internal/output/segmentaudio"
	"weir/splitter/internal/timeshift"
	"weir/splitter/internal/timeshift/segmented"
	"weir/splitter/internal/web"
)

// Names below a time-shifted stream.
const rewindIndexName, rewindManifestName, rangesName = "/rewind.m3u8", "/rewind.mpd", "/timeshift.json"

// flussonicName matches Flussonic's playlists, which IPTV players have templates for: a time and a duration, a time, or
// that many seconds ago. An origin's files may start with index- or video- too, so those must have a Unix time.
var flussonicName = regexp.MustCompile(`^(?:(?:archive-([^-]+)|(?:index|video)-(\d{9,}[.\d]*))-(?:now|(.+))|` +
	`timeshift_abs-(.+)|timeshift_rel-(.+))\.m3u8$`)

// A pastServer serves the time-shift windows as HLS and DASH. It needs no feed.
type pastServer struct {
	*Config
	texts *loadcache.Cache[*sharedText]
	media *loadcache.Cache[*hls.Response]
}

// A sharedText is a playlist or MPD, which may list hours. It is rendered and compressed once per segment.
type sharedText struct {
	hls.Response
	window *timeshift.Window // its address is part of the key, and so must not be reused
	gzip   gzipPlaylistHistory
}

// Bounds of the caches.
const (
	maxSharedTextBytes = 32 << 20 // a playlist of a day takes 5 MB
	maxPastMediaBytes  = 32 << 20
)

// register adds the routes that exist only for time-shifted streams. They must precede the live ones.
func (s *pastServer) register() {
	route := web.Route{
		Kind: proxy.RouteSegmented, Serve: s.serve, ServePast: s.serve,
		IsFor: func(stream string) bool { return s.Timeshift.Keeps(stream) > 0 },
	}
	for _, route.Suffix = range []string{rewindIndexName, hlsts.PlaylistName(rewindIndexName), rewindManifestName} {
		s.Router.Handle(route)
	}
	route.Suffix = ""
	route.Excludes = func(name string) bool { return !flussonicName.MatchString(name) }
	for _, route.Prefix = range []string{"/archive-", "/index-", "/video-", "/timeshift_"} {
		s.Router.Handle(route)
	}
	route.Prefix, route.Excludes, route.Hit = "/"+segmented.Prefix, nil, s.serveFast
	s.Router.Handle(route)
	s.Router.Handle(web.Route{
		Kind: proxy.RoutePreview, IsFor: route.IsFor, Suffix: rangesName,
		Serve: s.serveRanges, ServePast: s.serveRanges,
	})
}

func (s *pastServer) serve(w http.ResponseWriter, r *http.Request) bool {
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return true
	}
	defer ticket.Close()
	route := proxy.ViewerFrom(r.Context()).Route
	a, err := s.respond(r.Context(), route, r.URL.Query(), strings.Join(r.Header.Values("Accept-Encoding"), ","))
	if err != nil {
		ticket.Failed()
		s.refuse(w, err)
		return true
	}
	n := writeResponse(w, r, a)
	ticket.Sent(n)
	s.Feeds.Counters(route.Stream).Sent(n)
	return true
}

// serveFast is serve without net/http.
func (s *pastServer) serveFast(p *proxy.FastRequest, route proxy.Route) *proxy.FastResponse {
	if s.needsHandler(p.Viewer, route) {
		return nil
	}
	ticket, err := proxy.AdmitFast(s.Gate, p, true)
	if err != nil {
		return nil // the regular handler writes the refusal
	}
	isHead, query, acceptEncoding := p.Head, directives(p.Query), p.AcceptEncoding
	h := &proxy.FastResponse{IsShared: true}
	h.Wait = func(ctx context.Context) {
		if a, err := s.respond(ctx, route, query, acceptEncoding); err != nil {
			ticket.Failed()
			encodeRefusal(h, func(w http.ResponseWriter) { s.refuse(w, err) })
		} else {
			h.Header, h.Body = appendHeader(nil, &a), a.Pieces
		}
		if isHead {
			h.Body = nil
		}
	}
	h.Done = func(n int64) {
		s.Feeds.Counters(route.Stream).Sent(int(n))
		ticket.Sent(int(n))
		ticket.Close()
	}
	return h
}

func (s *pastServer) refuse(w http.ResponseWriter, err error) {
	w.Header().Set("Access-Control-Allow-Origin", "*")
	s.Router.Refuse(w, err)
}

// respond returns the playlist, manifest or segment of a route.
func (s *pastServer) respond(
	ctx context.Context, route proxy.Route, query url.Values, acceptEncoding string,
) (a encodedResponse, err error) {
	if strings.HasPrefix(route.Suffix[1:], segmented.Prefix) && !isPlaylist(route.Suffix) {
		return unencoded(s.mediaFile(ctx, route.Stream, route.Suffix[1:]))
	}
	now := time.Now()
	view, err := viewOf(route.Suffix, query, now)
	if err != nil {
		return a, err
	}
	w, err := s.Timeshift.Window(ctx, route.Stream)
	if err != nil {
		return a, err
	}
	var id string
	var render func() (*hls.Response, error)
	source, isTS := hlsts.PlaylistSource(route.Suffix, plainName)
	if s.converter.Err(route.Stream) == nil {
		view.Audio = segmentaudio.OfferFor(query.Encode(), isTS)
	}
	switch name := source[1:]; {
	case strings.HasPrefix(name, segmented.Prefix):
		f, err := segmented.ParseFile(route.Suffix[1:])
		if err != nil {
			return a, err
		}
		if err := s.Playheads().Advance(f, w, now); err != nil {
			return a, err
		}
		canSkip := query.Has("_HLS_skip") && !isTS
		id = fmt.Sprint(f.PlaylistID(ctx, w, now), canSkip, isTS)
		render = func() (*hls.Response, error) { return f.Playlist(ctx, w, now, canSkip) }
	case strings.HasSuffix(name, ".mpd"):
		id = fmt.Sprint(segmented.View{Range: view.Range}, view.Audio)
		render = func() (*hls.Response, error) { return segmented.MPD(ctx, w, view) }
	case isTS:
		render = func() (*hls.Response, error) { return segmented.TSIndex(ctx, w, view, s.warner(route.Stream)) }
	default:
		render = func() (*hls.Response, error) { return segmented.Index(ctx, w, view) }
	}
	if id == "" { // each viewer has a multivariant playlist of its own
		return unencoded(render())
	}
	t, err := s.renderOnce(ctx, w, id, render)
	if err != nil {
		return a, err
	}
	text := t.Response
	text.Pieces = [][]byte{manifest.ForQuery(t.Pieces[0], query)}
	if len(t.Pieces) > 1 { // a dynamic MPD ends with the time of the request
		text.Pieces = append(text.Pieces, manifest.AppendLiveEnd(nil, now))
	}
	return t.gzip.encode(&text, acceptEncoding), nil
}

// warner returns a function that adds a warning to a stream, if that is running.
func (s *pastServer) warner(stream string) func(string) {
	return func(warning string) {
		if f := s.Feeds.Active(live.StreamKey{Path: stream}); f != nil {
			f.Warn(warning)
		}
	}
}

// mediaFile returns a segment or an init segment. Viewers get the same buffers, which the front can then send from one
// copy in the kernel. The key has the minute, so that a segment does not outlive its window by more.
func (s *pastServer) mediaFile(ctx context.Context, stream, name string) (*hls.Response, error) {
	key := stream + "/" + name + strconv.FormatInt(time.Now().Unix()/60, 10)
	return s.media.Get(ctx, key, func(ctx context.Context) (*hls.Response, int64, error) {
		a, err := s.readMedia(ctx, stream, name)
		if err != nil {
			return nil, 0, err
		}
		return a, int64(a.Size()), nil
	})
}

func (s *pastServer) readMedia(ctx context.Context, stream, name string) (*hls.Response, error) {
	segment, ok := hlsts.ParseSegment(name)
	if !ok {
		return segmented.Media(ctx, s.Timeshift, s.converter, stream, name)
	}
	source := tsSource{get: func(name string) (*hls.Response, error) { return s.mediaFile(ctx, stream, name) }}
	audio, err := segmented.JoinedAudio(ctx, s.Timeshift, stream, segment.Media, source.read)
	if err != nil {
		return nil, err
	}
	return source.convert(segment, audio)
}

func unencoded(a *hls.Response, err error) (encodedResponse, error) {
	if err != nil {
		return encodedResponse{}, err
	}
	return encodedResponse{Response: *a}, nil
}

// renderOnce returns the sharedText with the given ID for the current state of a window.
func (s *pastServer) renderOnce(
	ctx context.Context, w *timeshift.Window, id string, render func() (*hls.Response, error),
) (*sharedText, error) {
	const ttl = 5 * time.Second     // for a window that gets no segment
	const windowOverhead = 64 << 10 // stands for the memory of the window that the text keeps alive
	key := fmt.Sprintf("%p %s %d", w, id, time.Now().Truncate(ttl).Unix())
	return s.texts.Get(ctx, key, func(context.Context) (*sharedText, int64, error) {
		a, err := render()
		if err != nil {
			return nil, 0, err
		}
		return &sharedText{Response: *a, window: w}, int64(a.Size() + windowOverhead), nil
	})
}

// viewOf returns the part of a window that a request for a playlist or manifest asks for.
func viewOf(name string, query url.Values, now time.Time) (v segmented.View, err error) {
	v.Began = now
	if m := flussonicName.FindStringSubmatch(name[1:]); m == nil {
		v.Range, _, err = timeshift.ParseQuery(query)
	} else {
		start, duration, ago := cmp.Or(m[1], m[2], m[4]), m[3], m[5]
		v.Range, err = timeshift.ParseRange(cmp.Or(start, ago), duration)
		if ago != "" {
			v.Start = now.Add(-v.Start.Sub(time.Unix(0, 0)))
		}
	}
	return v, err
}

// jsonRange is a timeshift.Range in Unix seconds.
type jsonRange struct {
	Start float64 `json:"start"`
	End   float64 `json:"end"`
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

// serveRanges lists what is recorded of a stream, and the changes of codecs within a requested range.
func (s *pastServer) serveRanges(w http.ResponseWriter, r *http.Request) bool {
	stream := proxy.ViewerFrom(r.Context()).Route.Stream
	list := struct {
		Window  float64     `json:"window"`
		Now     float64     `json:"now"`
		Ranges  []jsonRange `json:"ranges"`
		Gaps    []jsonRange `json:"gaps"`
		Changes []float64   `json:"changes,omitempty"`
	}{s.Timeshift.Keeps(stream).Seconds(), unixSeconds(time.Now()), []jsonRange{}, []jsonRange{}, nil}
	var ranges []timeshift.Range
	if window, err := s.Timeshift.Window(r.Context(), stream); err == nil {
		ranges = window.Ranges()
		if asked, _, _ := timeshift.ParseQuery(r.URL.Query()); !asked.IsOpen() {
			for _, at := range segmented.CodecChanges(r.Context(), window, asked) {
				list.Changes = append(list.Changes, unixSeconds(at))
			}
		}
	} else if proxy.Refused(err).Reason != proxy.NotFound {
		s.refuse(w, err)
		return true
	}
	for i, recorded := range ranges {
		list.Ranges = append(list.Ranges, jsonRange{unixSeconds(recorded.Start), unixSeconds(recorded.End)})
		if i > 0 {
			list.Gaps = append(list.Gaps, jsonRange{list.Ranges[i-1].End, list.Ranges[i].Start})
		}
	}
	text, _ := json.Marshal(list) // never fails
	web.WriteBody(w, r, "application/json", 0, text)
	return true
}
