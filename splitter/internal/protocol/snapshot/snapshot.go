// Package snapshot serves previews of running feeds: the latest keyframe as MP4 or JPEG, and the now-playing title.
// A preview never starts a pull.
package snapshot

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/remux"
	"weir/splitter/internal/web"
	"weir/splitter/still"
)

// The suffixes of the previews.
const (
	jpegName  = "/snapshot.jpg"
	mp4Name   = "/snapshot.mp4" // for clients with a video decoder, such as browsers
	titleName = "/title.txt"
)

// Config configures the previews.
type Config struct {
	Feeds   *live.Registry
	Router  *web.Router
	Admin   *http.ServeMux
	Decoder *still.Decoder // makes JPEGs
}

type server struct{ Config }

// Register adds the routes of the previews, and GET /picture/PATH of the admin API.
func Register(cfg Config) {
	s := server{cfg}
	for _, name := range []string{jpegName, mp4Name, titleName} {
		cfg.Router.Handle(web.Route{Kind: proxy.RoutePreview, Suffix: name, Serve: s.serve})
	}
	cfg.Admin.HandleFunc("GET /picture/{path...}", s.serveAdmin)
}

func (s server) serve(w http.ResponseWriter, r *http.Request) bool {
	v := proxy.ViewerFrom(r.Context())
	f := s.Feeds.Active(web.KeyOf(v))
	if f == nil && !s.Router.IsKnown(v.Route.Stream) {
		return false
	}
	ticket := s.Router.Admit(w, r)
	if ticket == nil {
		return true
	}
	defer ticket.Close()
	ticket.Failed() // a preview keeps no slot, since one page shows many
	w.Header().Set("Access-Control-Allow-Origin", "*")
	if f == nil {
		http.Error(w, "The stream is idle. Previews are available while it has a viewer, or with #always.",
			http.StatusNotFound)
		return true
	}
	contentType, body, err := s.preview(r.Context(), f, v.Route.Suffix)
	if err != nil {
		s.refuse(w, err)
		return true
	}
	n := web.WriteBody(w, r, contentType, 0, body)
	ticket.Sent(n)
	f.Counters.Sent(n)
	return true
}

func (s server) preview(ctx context.Context, f *live.Feed, name string) (contentType string, body []byte, err error) {
	switch name {
	case titleName:
		return "text/plain; charset=utf-8", []byte(f.Flow.Title()), nil
	case jpegName:
		body, err = caches.Of(f).get(ctx, s.Decoder)
		return "image/jpeg", body, err
	}
	body, err = caches.Of(f).get(ctx, nil)
	return "video/mp4", body, err
}

func (s server) refuse(w http.ResponseWriter, err error) {
	switch _, isRefusal := errors.AsType[*proxy.Refusal](err); {
	case errors.Is(err, still.ErrNoDecoder):
		http.Error(w, "JPEG snapshots need ffmpeg on this edge (-splitter.decoder). Use snapshot.mp4 instead.",
			http.StatusNotFound)
	case errors.Is(err, errNoVideo):
		http.Error(w, "The stream has no video in a supported codec.", http.StatusNotFound)
	case isRefusal:
		s.Router.Refuse(w, err)
	default:
		s.Router.Refuse(w, &proxy.Refusal{Reason: proxy.OriginBad, Err: err})
	}
}

func (s server) serveAdmin(w http.ResponseWriter, r *http.Request) {
	f := s.Feeds.Active(live.Key{Path: "/" + r.PathValue("path"), Query: r.URL.RawQuery})
	if f == nil {
		http.Error(w, "no such stream is running", http.StatusNotFound)
		return
	}
	b, err := caches.Of(f).get(r.Context(), nil)
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "video/mp4")
	w.Write(b) //nolint:errcheck // the client has left
}

// snapshotTTL is how long a keyframe is served before the feed is checked for a newer one.
const snapshotTTL = time.Second

var errNoVideo = errors.New("the stream has no video")

var caches = live.Kind[*keyframeCache]{New: func(f *live.Feed) *keyframeCache {
	return &keyframeCache{feed: f, busy: make(chan struct{}, 1)}
}}

// A keyframeCache holds the last snapshot of a feed, so that concurrent requests share one run of the decoder.
type keyframeCache struct {
	feed *live.Feed

	busy chan struct{} // a semaphore that guards the rest; unlike a mutex, waiting for it can be canceled
	at   time.Time
	mp4  []byte
	jpeg []byte // nil until it is requested
}

// Close implements live.Output.
func (*keyframeCache) Close(context.Context) {}

// get returns the latest keyframe as an MP4 file, or as a JPEG if decoder is not nil.
func (c *keyframeCache) get(ctx context.Context, decoder *still.Decoder) ([]byte, error) {
	select {
	case c.busy <- struct{}{}:
		defer func() { <-c.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if time.Since(c.at) > snapshotTTL {
		latest, err := latestKeyframe(ctx, c.feed)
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
		image, err := decoder.JPEG(ctx, c.mp4)
		if err != nil {
			return nil, err
		}
		c.jpeg = image
	}
	return c.jpeg, nil
}

// latestKeyframe packages the feed's latest keyframe as an MP4 file, and waits for one if necessary.
func latestKeyframe(ctx context.Context, f *live.Feed) ([]byte, error) {
	f.WaitElementary(ctx)
	stream := remux.MP4.Of(f)
	packager, err := stream.Acquire()
	if err != nil {
		return nil, errNoVideo
	}
	defer stream.Release(packager)
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	first := packager.Start(ctx)
	if first == nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second}
	}
	if b := first.Snapshot(); b != nil {
		return b, nil
	}
	return nil, errNoVideo
}
