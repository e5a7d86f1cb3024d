package snapshot

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/web"
)

const (
	lingerPollInterval = 2 * time.Second
	// thumbnailTTL is how long a thumbnail counts as new. It matches the default linger time, so one is taken in that.
	thumbnailTTL = 10 * time.Second
	// cachedKeyframeTimeout is enough to package a keyframe that is in the GOP cache.
	cachedKeyframeTimeout = 500 * time.Millisecond
)

// keepThumbnails takes a thumbnail of each source that has lost its last viewer, until ctx is done.
func (s server) keepThumbnails(ctx context.Context) {
	for s.Router.HasIndex() && proxy.Sleep(ctx, lingerPollInterval) {
		for _, f := range s.Feeds.Streams() {
			if !f.IsLingering() {
				continue
			}
			if last, _ := s.Router.Thumbnails.Get(f.Path); time.Since(last.At) > thumbnailTTL {
				s.keepThumbnail(ctx, f)
			}
		}
	}
}

// keepThumbnail stores the latest keyframe of f, if that is a configured source with video.
func (s server) keepThumbnail(ctx context.Context, f *live.Feed) {
	if !s.Feeds.IsSource(f.Path) || f.State() != live.Up {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cachedKeyframeTimeout)
	defer cancel()
	path, t := f.Path, web.Thumbnail{At: time.Now()}
	f = f.Smallest()
	if hasJPEG(f) { // after an error, the previous thumbnail stays
		t.JPEG, _ = latestJPEG(ctx, f)
	} else if len(videoOf(f).Carried) > 0 {
		t.MP4, _ = caches.Of(f).get(ctx, ctx, nil)
	}
	if t.MP4 != nil || t.JPEG != nil {
		s.Router.Thumbnails.Put(path, t)
	}
}

// serveLast serves the snapshot of f that is called name, or its thumbnail while its source is disconnected.
func (s server) serveLast(w http.ResponseWriter, r *http.Request, f *live.Feed, name string) (sent int) {
	defer f.Hold()() // so that it does not end after the check
	if _, ok := s.Router.Thumbnails.Get(f.Path); ok && f.State() != live.Up {
		return s.serveThumbnail(w, r, f.Path, name)
	}
	return s.servePreview(w, r, f.Smallest(), name)
}

// serveThumbnail serves the thumbnail of an idle source as the snapshot called name, and returns the bytes sent.
func (s server) serveThumbnail(w http.ResponseWriter, r *http.Request, path, name string) (sent int) {
	t, ok := s.Router.Thumbnails.Get(path)
	if !ok {
		http.Error(w, "The stream is idle, and has no such preview.", http.StatusNotFound)
		return 0
	}
	w.Header().Set("Last-Modified", t.At.UTC().Format(http.TimeFormat))
	hadJPEG := t.JPEG != nil
	sent = s.writeThumbnail(w, r, &t, name)
	if !hadJPEG && t.JPEG != nil {
		s.Router.Thumbnails.Put(path, t)
	}
	return sent
}

// writeThumbnail writes t as the snapshot called name, and returns the bytes sent. It adds a JPEG that t lacks.
func (s server) writeThumbnail(w http.ResponseWriter, r *http.Request, t *web.Thumbnail, name string) (sent int) {
	contentType, body := "video/mp4", t.MP4
	if name == jpegName {
		if t.JPEG == nil && t.MP4 != nil {
			var err error
			if t.JPEG, err = s.jpeg.decode(r.Context(), proxy.ViewerFrom(r.Context()).Route.Stream, t.MP4); err != nil {
				s.refuse(w, err)
				return 0
			}
		}
		contentType, body = "image/jpeg", t.JPEG
	}
	if body == nil {
		http.Error(w, "There is no snapshot in this format.", http.StatusNotFound)
		return 0
	}
	return web.WriteBody(w, r, contentType, 0, body)
}

func (s server) mayBeAsset(path string) bool { return s.VOD != nil && s.VOD.HasHTTPPath(path+"/") }

// serveAsset serves a snapshot of a VOD asset, with its duration in a header, and returns the bytes sent.
func (s server) serveAsset(w http.ResponseWriter, r *http.Request, v *proxy.Viewer) (sent int) {
	release, err := s.Feeds.ReserveVOD(r.Context(), v, v.Route.Stream)
	if err != nil {
		s.Router.Refuse(w, err)
		return 0
	}
	defer release()
	t, err := s.VOD.Thumbnail(r.Context(), v.Route.Stream)
	if err != nil { // its player page has the cause
		http.Error(w, "The VOD asset was not found, or cannot be played.", http.StatusNotFound)
		return 0
	}
	w.Header().Set("X-Content-Duration", strconv.FormatFloat(t.Duration.Seconds(), 'f', 3, 64))
	return s.writeThumbnail(w, r, &web.Thumbnail{MP4: t.MP4}, v.Route.Suffix)
}
