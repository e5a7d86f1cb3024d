package splitter

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"time"

	"weir/proxy"
	"weir/splitter/hls"
	"weir/splitter/still"
)

// What the last key frame of a feed is called, below the feed's path.
const (
	jpegName  = "/snapshot.jpg"
	stillName = "/snapshot.mp4" // for whoever has a decoder: browsers do
)

// A shot is the key frame of a feed that somebody has asked for last. Whoever asks soon after gets the same.
type shot struct {
	feed *feed
	turn chan struct{} // capacity 1: whoever looks at what follows has put something in

	at    time.Time
	still []byte
	jpeg  []byte // nil: nobody has asked for it
}

// fresh is how long a shot is the last key frame, as far as viewers can tell.
const fresh = time.Second

var errNoPictures = errors.New("the stream has no pictures")

// take returns the last key frame as a file, made by a decoder if there is one.
func (x *shot) take(ctx context.Context, decoder *still.Decoder) ([]byte, error) {
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if time.Since(x.at) > fresh {
		now, err := x.look(ctx)
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(now, x.still) {
			x.still, x.jpeg = now, nil
		}
		x.at = time.Now()
	}
	if decoder == nil {
		return x.still, nil
	}
	if x.jpeg == nil {
		picture, err := decoder.JPEG(ctx, x.still)
		if err != nil {
			return nil, err
		}
		x.jpeg = picture
	}
	return x.jpeg, nil
}

// look packages the last key frame, or waits for one.
func (x *shot) look(ctx context.Context) ([]byte, error) {
	x.feed.apart.ready(ctx)
	made, err := x.feed.mp4Output.Acquire()
	if err != nil {
		return nil, errNoPictures
	}
	defer x.feed.mp4Output.Release(made)
	ctx, cancel := context.WithTimeout(ctx, firstPicture)
	defer cancel()
	first := made.Start(ctx)
	if first == nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: time.Second}
	}
	if b := first.Snapshot(); b != nil {
		return b, nil
	}
	return nil, errNoPictures
}

// snapshot is the last key frame of a feed, in the form that a name says.
func (s *Splitter) snapshot(ctx context.Context, f *feed, name string) (*hls.Response, error) {
	a := &hls.Response{Type: "video/mp4"}
	decoder := (*still.Decoder)(nil)
	if name == jpegName {
		a.Type, decoder = "image/jpeg", s.decoder
	}
	b, err := f.shot.take(ctx, decoder)
	a.Pieces = [][]byte{b}
	return a, err
}

func (s *Splitter) refuseSnapshot(w http.ResponseWriter, err error) {
	refusal := (*proxy.Refusal)(nil)
	switch {
	case errors.Is(err, still.ErrNoDecoder):
		http.Error(w, "This edge has no decoder (-splitter.decoder). The same picture is in snapshot.mp4.", http.StatusNotFound)
	case errors.Is(err, errNoPictures):
		http.Error(w, "The stream has no pictures that can be shown here.", http.StatusNotFound)
	case errors.As(err, &refusal):
		s.refuseHTTP(w, err)
	default:
		s.refuseHTTP(w, &proxy.Refusal{Reason: proxy.OriginBad, Err: err})
	}
}
