package vod

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/internal/vod/rtspcache"
)

// Reel is the field name under which a Presentation embeds its program. It is part of the released API.
type Reel = playout.Program

// A Show is a film for viewers over RTSP.
type Presentation struct {
	*Reel
	Path    string // that of the title
	Version string // of the film
	Near    bool   // viewers share channels; else each of them is where they want to be

	channels channels
	join     string
	tape     *recording // nil of a film
	viewer   *rtspcache.Reader
}

// Sessions is how often the origin plays the film now: for films that are files that is once for all.
func (s *Presentation) Sessions() int {
	if s.tape == nil {
		return 1
	}
	return s.tape.Sessions()
}

// Show opens the film of a path. It is nil where there is none. Errors are *proxy.Refusal.
func (t *Library) OpenPresentation(ctx context.Context, at string) (*Presentation, error) {
	w, _ := t.find(at + "/")
	if w == nil {
		return nil, nil
	}
	if w.recorded() {
		return t.record(ctx, w)
	}
	s, err := t.show(ctx, w)
	var wrong *unplayable
	switch {
	case errors.Is(err, errNoFilm):
		t.tellMissing(w)
		return nil, nil
	case errors.As(err, &wrong), errors.Is(err, playout.ErrNoTracks):
		t.tellBroken(w, err)
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	case err != nil:
		return nil, proxy.Refused(err)
	}
	return s, nil
}

// show is of the first variant that can be played: a viewer over RTSP stays with it.
func (t *Library) show(ctx context.Context, w *work) (*Presentation, error) {
	v, err := t.first(ctx, w)
	if err != nil {
		return nil, err
	}
	o, _, err := t.open(ctx, w, v.number, false)
	if err != nil {
		return nil, err
	}
	s := &Presentation{Path: w.path, Version: o.film.Version, channels: channelsOf(o.film, w.every), join: t.join}
	s.Near = w.near && s.channels.run()
	s.Reel, err = playout.New(o.film, path.Base(w.path), func(ctx context.Context, n int) (*playout.Segment, error) {
		return t.pieces.get(ctx, fmt.Sprint(o.path, " ", o.film.Version, " ", n), func(ctx context.Context) (*playout.Segment, int64, error) {
			return t.pack(ctx, s.Reel, o, n)
		})
	})
	if err != nil {
		return nil, err
	}
	s.Room, s.Log = t.played, t.log
	return s, nil
}

// pack reads a segment of a film, and makes packets of it. It goes on with a file that was stored anew as it was: origins name
// its versions by when that was.
func (t *Library) pack(ctx context.Context, r *playout.Program, o *opened, segment int) (*playout.Segment, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	p, err := r.Packetize(ctx, t.source(o), segment)
	if errors.Is(err, errChanged) {
		t.forget(o)
		if now, wrong := t.take(ctx, &o.which); wrong == nil && now.film.Version == o.film.Version {
			p, err = r.Packetize(ctx, t.source(now), segment)
		}
	}
	if wrong := asset.FormatError(""); errors.As(err, &wrong) {
		t.log.Warn("a film cannot be played on", zap.String("path", o.path), zap.Error(err))
	}
	if err != nil {
		return nil, 0, err
	}
	return p, p.MemorySize(), nil
}

// Join is the channel that somebody joins who wants to be at a place now.
func (s *Presentation) Join(place time.Duration, now time.Time) Channel {
	return Channel{s, s.channels.join(s.join, place, now)}
}

// A Channel is a live stream of a film, which begins anew when it has ended.
type Channel struct {
	of     *Presentation
	number int
}

// Path is where everybody can watch it.
func (c Channel) Path() string { return fmt.Sprintf("%s/%s/%d", c.of.Path, nearFolder, c.number) }

// Place is where in the film the channel is at a moment. Of a packet that is the moment that its time stamp means, which is rounded.
func (c Channel) Offset(at time.Time) time.Duration {
	const rounded = time.Millisecond / 4
	_, place := c.of.channels.at(c.number, at.Add(rounded))
	return max(0, place-rounded)
}
