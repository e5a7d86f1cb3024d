package snapshot

import (
	"context"
	"net/http"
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
	t := web.Thumbnail{At: time.Now()}
	if hasJPEG(f) { // after an error, the previous thumbnail stays
		t.JPEG, _ = latestJPEG(ctx, f)
	} else if len(videoOf(f).Carried) > 0 {
		t.MP4, _ = caches.Of(f).get(ctx, ctx, nil)
	}
	if t.MP4 != nil || t.JPEG != nil {
		s.Router.Thumbnails.Put(f.Path, t)
	}
}

// serveThumbnail serves the thumbnail of an idle source as the snapshot called name, and returns the bytes sent.
func (s server) serveThumbnail(w http.ResponseWriter, r *http.Request, path, name string) (sent int) {
	t, _ := s.Router.Thumbnails.Get(path)
	contentType, body := "video/mp4", t.MP4
	if name == jpegName {
		if t.JPEG == nil && t.MP4 != nil {
			var err error
			if t.JPEG, err = s.Decoder.JPEG(r.Context(), t.MP4); err != nil {
				s.refuse(w, err)
				return 0
			}
			s.Router.Thumbnails.Put(path, t)
		}
		contentType, body = "image/jpeg", t.JPEG
	}
	if body == nil {
		http.Error(w, "The stream is idle, and has no such preview.", http.StatusNotFound)
		return 0
	}
	w.Header().Set("Last-Modified", t.At.UTC().Format(http.TimeFormat))
	return web.WriteBody(w, r, contentType, 0, body)
}
