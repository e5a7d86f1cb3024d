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

	carousel  carousel
	join      string
	recording *recording // nil of a film
	reader    *rtspcache.Reader
}

// Sessions is how often the origin plays the film now: for films that are files that is once for all.
func (p *Presentation) Sessions() int {
	if p.recording == nil {
		return 1
	}
	return p.recording.Sessions()
}

// Show opens the film of a path. It is nil where there is none. Errors are *proxy.Refusal.
func (l *Library) OpenPresentation(ctx context.Context, at string) (*Presentation, error) {
	entry, _ := l.find(at + "/")
	if entry == nil {
		return nil, nil
	}
	if entry.isRecording() {
		return l.openRecording(ctx, entry)
	}
	s, err := l.presentAsset(ctx, entry)
	var cause *unplayableError
	switch {
	case errors.Is(err, errNoAsset):
		l.logMissing(entry)
		return nil, nil
	case errors.As(err, &cause), errors.Is(err, playout.ErrNoTracks):
		l.logUnplayable(entry, err)
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	case err != nil:
		return nil, proxy.Refused(err)
	}
	return s, nil
}

// show is of the first variant that can be played: a viewer over RTSP stays with it.
func (l *Library) presentAsset(ctx context.Context, e *catalogEntry) (*Presentation, error) {
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, err
	}
	o, _, err := l.open(ctx, e, v.number, false)
	if err != nil {
		return nil, err
	}
	s := &Presentation{Path: e.path, Version: o.asset.Version, carousel: newCarousel(o.asset, e.stagger), join: l.join}
	s.Near = e.isNVOD && s.carousel.canLoop()
	s.Reel, err = playout.New(o.asset, path.Base(e.path), func(ctx context.Context, n int) (*playout.Segment, error) {
		return l.packets.get(ctx, fmt.Sprint(o.path, " ", o.asset.Version, " ", n), func(ctx context.Context) (*playout.Segment, int64, error) {
			return l.packetize(ctx, s.Reel, o, n)
		})
	})
	if err != nil {
		return nil, err
	}
	s.Room, s.Log = l.playoutBudget, l.log
	return s, nil
}

// pack reads a segment of a film, and makes packets of it. It goes on with a file that was stored anew as it was: origins name
// its versions by when that was.
func (l *Library) packetize(ctx context.Context, r *playout.Program, o *openAsset, segment int) (*playout.Segment, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	p, err := r.Packetize(ctx, l.fileOf(o), segment)
	if errors.Is(err, errChanged) {
		l.evict(o)
		if now, cause := l.getAsset(ctx, &o.variantRef); cause == nil && now.asset.Version == o.asset.Version {
			p, err = r.Packetize(ctx, l.fileOf(now), segment)
		}
	}
	if cause := asset.FormatError(""); errors.As(err, &cause) {
		l.log.Warn("a film cannot be played on", zap.String("path", o.path), zap.Error(err))
	}
	if err != nil {
		return nil, 0, err
	}
	return p, p.MemorySize(), nil
}

// Join is the channel that somebody joins who wants to be at a place now.
func (p *Presentation) Join(offset time.Duration, now time.Time) Channel {
	return Channel{p, p.carousel.pickChannel(p.join, offset, now)}
}

// A Channel is a live stream of a film, which begins anew when it has ended.
type Channel struct {
	presentation *Presentation
	number       int
}

// Path is where everybody can watch it.
func (c Channel) Path() string {
	return fmt.Sprintf("%s/%s/%d", c.presentation.Path, channelDir, c.number)
}

// Place is where in the film the channel is at a moment. Of a packet that is the moment that its time stamp means, which is rounded.
func (c Channel) Offset(at time.Time) time.Duration {
	const rounded = time.Millisecond / 4
	_, offset := c.presentation.carousel.position(c.number, at.Add(rounded))
	return max(0, offset-rounded)
}
