package vod

import (
	"context"
	"time"

	"weir/splitter/internal/format/mp4"
)

// thumbnailCacheSize is enough for 150 keyframes of 1080p.
const thumbnailCacheSize = 16 << 20

// A Thumbnail describes an asset in a list. It must not be modified.
type Thumbnail struct {
	Duration time.Duration
	MP4      []byte // one keyframe; nil without video
}

// Thumbnail returns the thumbnail of the asset at a path, for which HasHTTPPath must be true with a trailing slash.
func (l *Library) Thumbnail(ctx context.Context, at string) (*Thumbnail, error) {
	e, _ := l.find(at + "/")
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, err
	}
	return l.thumbnails.Get(ctx, at+" "+v.Version, func(ctx context.Context) (*Thumbnail, int64, error) {
		ctx, cancel := context.WithTimeout(ctx, readTimeout)
		defer cancel()
		o, file, err := l.open(ctx, e, v.number, false)
		if err != nil {
			return nil, 0, err
		}
		a, number := o.asset, 0
		if !a.Dependent {
			number = len(a.Segments) / 10 // films begin with black
		}
		segment, err := a.MuxSegment(ctx, file, number, 0, 0)
		if err != nil {
			return nil, 0, err
		}
		frame := (&mp4.Fragment{Head: a.Head, Key: true, Bytes: segment}).Snapshot()
		return &Thumbnail{a.Duration(), frame}, int64(len(frame)), nil
	})
}
