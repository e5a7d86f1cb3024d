// Package snapshot serves previews of live streams: the latest keyframe as MP4 or JPEG, the now-playing title, and
// hints for the player page. Only the snapshot of a configured source starts a pull. VOD assets have a snapshot
// too.
package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/ffmpeg"
	"weir/splitter/internal/output/diagnose"
	"weir/splitter/internal/output/ladder"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/page"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/web"
)

// The suffixes of the previews.
const (
	jpegName  = "/snapshot.jpg"
	mp4Name   = "/snapshot.mp4" // for clients with a video decoder, such as browsers
	titleName = "/title.txt"
	hintsName = "/player.json"
)

// Config configures the previews.
type Config struct {
	Feeds   *live.Registry
	Router  *web.Router
	Decoder *ffmpeg.Decoder // makes JPEGs
	VOD     *vod.Library    // may be nil
	Log     *zap.Logger
}

type server struct {
	Config
	jpeg *jpegDecoder
}

// lastSnapshots maps the suffixes that start no pull to those of the same format.
var lastSnapshots = map[string]string{"/" + web.LastJPEGName: jpegName, "/" + web.LastMP4Name: mp4Name}

// Register adds the routes of the previews. run keeps the thumbnails of the sources until its context is done.
func Register(cfg Config) (run func(context.Context)) {
	s := server{cfg, newJPEGDecoder(cfg.Decoder, cfg.Log)}
	cfg.Feeds.States.Alerts.Add(s.jpeg.alerts)
	for _, name := range slices.AppendSeq([]string{jpegName, mp4Name, titleName, hintsName}, maps.Keys(lastSnapshots)) {
		cfg.Router.Handle(web.Route{Kind: proxy.RoutePreview, Suffix: name, Serve: s.serve})
	}
	return s.keepThumbnails
}

func (s server) serve(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	path, suffix := v.Route.Stream, v.Route.Suffix
	f := s.Feeds.Active(s.Feeds.KeyFor(v, web.KeyOf(v)))
	if f != nil && f.State() == live.Ended { // it stays registered during its teardown
		f = nil
	}
	if f != nil {
		if err := f.CheckViewer(r.Context(), v); err != nil {
			s.Router.Refuse(w, err)
			return true
		}
	}
	isWaiting := suffix == hintsName && s.lacksEncoder(path, f)
	isSnapshot, isSource := suffix == jpegName || suffix == mp4Name, s.Feeds.IsSource(path)
	isAsset := isSnapshot && f == nil && s.mayBeAsset(path)
	isKnown := f != nil || isWaiting || isAsset
	if !isKnown && !s.Router.IsKnown(path) {
		return false
	}
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return true
	}
	defer ticket.Close()
	ticket.Failed() // a preview keeps no slot, since one page shows many
	w.Header().Set("Access-Control-Allow-Origin", "*")
	switch {
	case isSnapshot && isSource:
		ticket.Sent(s.serveSource(w, r, v, f))
	case f != nil && lastSnapshots[suffix] != "":
		ticket.Sent(s.serveLast(w, r, f, lastSnapshots[suffix]))
	case f != nil && !isWaiting:
		ticket.Sent(s.servePreview(w, r, f, suffix))
	case isAsset:
		ticket.Sent(s.serveAsset(w, r, v))
	case suffix == hintsName: // an error would show in the browser's console
		hints, _ := json.Marshal(playbackDiagnosis{Waiting: isWaiting}) // never fails
		ticket.Sent(web.WriteBody(w, r, "application/json", 0, hints))
	case suffix == titleName || !isSource:
		http.Error(w, "The stream is idle. This preview is available while it has a viewer.", http.StatusNotFound)
	default:
		ticket.Sent(s.serveThumbnail(w, r, path, lastSnapshots[suffix]))
	}
	return true
}

// serveSource serves a snapshot of a source, and starts that if f is nil. The feed then stays for the join grace, so
// that a client that polls does not make the camera reconnect.
func (s server) serveSource(w http.ResponseWriter, r *http.Request, v *proxy.Viewer, f *live.Feed) (sent int) {
	if f == nil {
		var err error
		f, err = s.Feeds.OpenForPreview(r.Context(), v, web.KeyOf(v))
		if err != nil {
			s.Router.Refuse(w, web.Explain(err, true))
			return 0
		}
	}
	release := f.Hold()
	defer time.AfterFunc(s.Feeds.JoinGrace, release)
	sent = s.servePreview(w, r, f, v.Route.Suffix)
	s.keepThumbnail(context.WithoutCancel(r.Context()), f) // the client may have left with its response
	return sent
}

// servePreview serves the preview of f that is called name, and returns the bytes sent.
func (s server) servePreview(w http.ResponseWriter, r *http.Request, f *live.Feed, name string) (sent int) {
	defer f.Hold()()
	contentType, body, err := s.preview(r.Context(), f, name, r.URL.RawQuery)
	if err != nil {
		s.refuse(w, err)
		return 0
	}
	sent = web.WriteBody(w, r, contentType, 0, body)
	f.Counters.Sent(sent)
	return sent
}

// lacksEncoder reports whether path accepts publishers, but has none, and no fallback plays. f is its feed, or nil.
func (s server) lacksEncoder(path string, f *live.Feed) bool {
	isPlaying := f != nil && f.State() == live.Up
	return !isPlaying && s.Router.AcceptsPublishers(path) && !s.Feeds.HasPublisher(path)
}

func (s server) preview(
	ctx context.Context, f *live.Feed, name, query string,
) (contentType string, body []byte, err error) {
	switch name {
	case titleName:
		return "text/plain; charset=utf-8", []byte(f.Flow.Title()), nil
	case hintsName:
		body, err = json.Marshal(hintsOf(f, query))
		return "application/json", body, err
	case jpegName:
		if hasJPEG(f) {
			body, err = latestJPEG(ctx, f)
		} else {
			body, err = awaitKeyframe(ctx, f, s.jpeg)
		}
		return "image/jpeg", body, err
	}
	body, err = awaitKeyframe(ctx, f, nil)
	return "video/mp4", body, err
}

// playbackDiagnosis tells the player page why live.mp4 lacks video or does not start. The page asks for it while it
// waits, since a refusal comes only after the timeout.
type playbackDiagnosis struct {
	MJPEG   bool   `json:"mjpeg"`              // the video plays only as live.mjpeg
	NoVideo string `json:"no_video,omitempty"` // why live.mp4 lacks the stream's video
	Problem string `json:"problem,omitempty"`  // why live.mp4 does not start
	Station string `json:"station,omitempty"`  // the name that the source gives itself
	Audio   string `json:"audio,omitempty"`    // the codec at the source; live.mp4 carries G.711 as FLAC
	Waiting bool   `json:"waiting,omitempty"`  // see lacksEncoder
	Ladder  bool   `json:"ladder,omitempty"`   // HLS has several renditions
	NoAudio string `json:"no_audio,omitempty"` // why the audio is not converted

	Tracks []page.Track `json:"tracks,omitempty"` // see menuTracks
}

func hintsOf(f *live.Feed, query string) playbackDiagnosis {
	tracks := videoOf(f)
	d := playbackDiagnosis{
		MJPEG: len(tracks.Carried) == 0 && hasJPEG(f), NoVideo: tracks.Warning(), Problem: tracks.Problem(),
		Tracks: menuTracks(f, query), Ladder: ladder.Has(f),
	}
	for _, m := range remux.MP4.Of(f).Select().Carried {
		if m.Type == "audio" {
			d.Audio = m.Encoding
		}
	}
	if err := remux.MP4.ConversionErr(f, query); err != nil && !errors.Is(err, ffmpeg.ErrOff) {
		d.NoAudio = err.Error()
	}
	if name := f.SDP.Name(); name != "-" { // the placeholder for no name (RFC 8866 §5.3)
		d.Station = name
	}
	return d
}

// menuTracks returns the subtitles, and the audio tracks that live.mp4 can carry. The default is the one that it
// carries for query. The result is empty if there is no choice.
func menuTracks(f *live.Feed, query string) (all []page.Track) {
	tracks := media.Tracks(f.ElementaryTracks())
	audio, _ := remux.MP4.ChooseAudio(f, query)
	usual := remux.MP4.Carried(f, media.WithAudio(tracks, audio))
	converted := remux.MP4.Converted(f, tracks)
	for i, key := range media.Keys(tracks) {
		t := &tracks[i]
		if t.Codec == media.WebVTT || remux.MP4.CanChoose(f, tracks, t) || slices.Contains(converted, *t) {
			entry := page.NewTrack(t, key)
			entry.IsDefault = diagnose.Includes(f, usual, t)
			all = append(all, entry)
		}
	}
	if len(all) == 1 && all[0].IsDefault {
		return nil
	}
	return all
}

// videoOf returns the video track of the feed's MP4.
func videoOf(f *live.Feed) diagnose.TrackSelection {
	tracks := remux.MP4.Of(f).Select()
	isAudio := func(m sdp.Media) bool { return m.Type == "audio" }
	tracks.Carried = slices.DeleteFunc(tracks.Carried, isAudio)
	tracks.Omitted = slices.DeleteFunc(tracks.Omitted, isAudio)
	return tracks
}

// Latest returns the latest keyframe of a feed without decoding it, and waits for one if necessary.
func Latest(ctx context.Context, f *live.Feed) (*stream.Snapshot, error) {
	contentType, get := "image/jpeg", latestJPEG
	if !hasJPEG(f) {
		contentType = "video/mp4"
		get = func(ctx context.Context, f *live.Feed) ([]byte, error) { return awaitKeyframe(ctx, f, nil) }
	}
	data, err := get(ctx, f)
	if err != nil {
		return nil, err
	}
	return &stream.Snapshot{ContentType: contentType, Data: data}, nil
}

func hasJPEG(f *live.Feed) bool { return len(remux.JPEG.Of(f).Select().Carried) > 0 }

// latestJPEG returns the latest frame of a Motion JPEG feed, and waits for one if necessary.
func latestJPEG(ctx context.Context, f *live.Feed) (jpeg []byte, err error) {
	stream := remux.JPEG.Of(f)
	packager, err := stream.Acquire()
	if err != nil {
		return nil, err
	}
	defer stream.Release(packager)
	tracks := stream.Select()
	frame, err := diagnose.AwaitStart(ctx, &tracks, packager.Start)
	if err != nil {
		return nil, err
	}
	return frame.JPEG, nil
}

// awaitKeyframe is like lastSnapshotCache.get, but limits the wait, and explains why there is no keyframe.
func awaitKeyframe(ctx context.Context, f *live.Feed, decoder *jpegDecoder) (image []byte, err error) {
	f.WaitElementary(ctx)
	tracks := videoOf(f)
	if len(tracks.Carried) == 0 {
		tracks.Output = "snapshots"
		if hasJPEG(f) {
			tracks.Output = mp4Name[1:]
		}
		tracks.ReportOmitted()
		return nil, tracks.Refusal()
	}
	refused := tracks.Await(ctx, live.KeyframeTimeout, func(wait context.Context) bool {
		image, err = caches.Of(f).get(ctx, wait, decoder)
		return !errors.Is(err, errNoKeyframe)
	})
	return image, cmp.Or(refused, err)
}

func (s server) refuse(w http.ResponseWriter, err error) {
	switch r, isRefusal := errors.AsType[*proxy.Refusal](err); {
	case errors.Is(err, ffmpeg.ErrNoDecoder):
		http.Error(w, "JPEG snapshots need ffmpeg on this edge (-ffmpeg). Use snapshot.mp4 instead.",
			http.StatusNotFound)
	case isRefusal && r.Reason == proxy.UnsupportedCodec:
		http.Error(w, "No snapshot: "+r.Detail, http.StatusNotFound)
	case isRefusal:
		s.Router.Refuse(w, err)
	default:
		s.Router.Refuse(w, &proxy.Refusal{Reason: proxy.BadMedia, Detail: "cannot decode the keyframe", Err: err})
	}
}

// snapshotTTL is how long a keyframe is served before the feed is checked for a newer one.
const snapshotTTL = time.Second

var errNoKeyframe = errors.New("the stream has no usable keyframe")

var caches = live.OutputKind[*lastSnapshotCache]{New: func(f *live.Feed) *lastSnapshotCache {
	return &lastSnapshotCache{feed: f, busy: make(chan struct{}, 1)}
}}

// A lastSnapshotCache holds the last snapshot of a feed, so that concurrent requests share one run of the decoder.
type lastSnapshotCache struct {
	feed *live.Feed

	busy chan struct{} // a semaphore that guards the rest; unlike a mutex, waiting for it can be canceled
	at   time.Time
	mp4  []byte
	jpeg []byte // nil until it is requested
}

// Close implements live.Output.
func (*lastSnapshotCache) Close(context.Context) {}

// get returns the latest keyframe as an MP4 file, or as a JPEG if decoder is not nil. The context wait limits how long
// get waits for a keyframe, and ctx limits the decoding.
func (c *lastSnapshotCache) get(ctx, wait context.Context, decoder *jpegDecoder) ([]byte, error) {
	select {
	case c.busy <- struct{}{}:
		defer func() { <-c.busy }()
	case <-wait.Done():
		return nil, errNoKeyframe
	}
	if time.Since(c.at) > snapshotTTL {
		latest, err := latestKeyframe(wait, c.feed)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(latest, c.mp4) {
			c.mp4, c.jpeg = latest, nil
		}
		c.at = time.Now()
	}
	if decoder == nil {
		return c.mp4, nil
	}
	if c.jpeg == nil {
		image, err := decoder.decode(ctx, c.feed.Path, c.mp4)
		if err != nil {
			return nil, err
		}
		c.jpeg = image
	}
	return c.jpeg, nil
}

// latestKeyframe packages the feed's latest keyframe as an MP4 file, and waits for one if necessary.
func latestKeyframe(ctx context.Context, f *live.Feed) ([]byte, error) {
	stream := remux.MP4.Of(f)
	packager, err := stream.Acquire()
	if err != nil {
		return nil, errNoKeyframe
	}
	defer stream.Release(packager)
	first := packager.Start(ctx)
	if first == nil {
		return nil, errNoKeyframe
	}
	if b := first.Snapshot(); b != nil {
		return b, nil
	}
	return nil, errNoKeyframe
}
