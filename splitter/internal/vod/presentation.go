package vod

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/vod/asset/index"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/internal/vod/rtspcache"
)

// A Presentation is a VOD asset as an RTSP viewer sees it.
type Presentation struct {
	*playout.RTPAsset
	Path    string // of the asset on this edge
	Version string // changes when the asset is replaced
	Near    bool   // viewers share near-VOD channels instead of playing on demand

	carousel  nvodChannelSet
	join      string
	recording *rtspRecording // nil for a file
	reader    *rtspcache.Reader
}

// Sessions returns the number of sessions at the asset's RTSP origin. It is 1 for a file, which is fetched once.
func (p *Presentation) Sessions() int {
	if p.recording == nil {
		return 1
	}
	return p.recording.Sessions()
}

// OpenPresentation opens the asset at an RTSP path. It returns nil if there is none. Errors are *proxy.Refusal.
func (l *Library) OpenPresentation(ctx context.Context, at string) (*Presentation, error) {
	entry, _ := l.find(at + "/")
	if entry == nil {
		return nil, nil
	}
	if entry.isRecording() {
		return l.openRecording(ctx, entry)
	}
	p, err := l.presentAsset(ctx, entry)
	if err != nil {
		return nil, l.refusal(entry, err)
	}
	return p, nil
}

// refusal logs why an asset could not be opened, and returns that as a *proxy.Refusal, or nil if it does not exist.
func (l *Library) refusal(e *catalogEntry, err error) error {
	var cause *unplayableError
	switch {
	case errors.Is(err, errNoAsset):
		l.logMissing(e)
		return nil
	case errors.As(err, &cause):
		l.logUnplayable(e, err)
		return &proxy.Refusal{Reason: proxy.BadMedia, Detail: cause.Error(), Err: err}
	}
	return proxy.Refused(err)
}

// presentAsset returns the Presentation for a file-based asset, using its first playable variant. RTSP viewers do not
// switch variants.
func (l *Library) presentAsset(ctx context.Context, e *catalogEntry) (*Presentation, error) {
	v, err := l.openFirstVariant(ctx, e)
	if err != nil {
		return nil, err
	}
	if err := checkPlayable(v.Asset); err != nil {
		return nil, err
	}
	o, _, err := l.open(ctx, e, v.number, false)
	if err != nil {
		return nil, err
	}
	p := &Presentation{Path: e.path, Version: o.asset.Version, carousel: newCarousel(o.asset, e.stagger), join: l.join}
	p.Near = e.isNVOD && p.carousel.canLoop()
	p.RTPAsset, err = playout.New(o.asset, path.Base(e.path), func(ctx context.Context, n int) (*playout.Segment, error) {
		key := fmt.Sprint(o.path, " ", o.asset.Version, " ", n)
		return l.packets.Get(ctx, key, func(ctx context.Context) (*playout.Segment, int64, error) {
			return l.packetize(ctx, p.RTPAsset, o, n)
		})
	})
	if errors.Is(err, playout.ErrNoTracks) {
		cause := fmt.Sprintf("%v; found %s", err, codec.Name(o.asset.Head.Codecs))
		return nil, &unplayableError{index.FormatError(cause)}
	} else if err != nil {
		return nil, err
	}
	l.warn(e.path, p.Warnings()...)
	p.Room, p.Log = l.playoutBudget, l.log
	return p, nil
}

// packetize reads a segment and converts it to RTP. If the file was uploaded again with the same content, it retries
// with the new copy. Such a copy has a new ETag, because origins derive the ETag from the modification time.
func (l *Library) packetize(
	ctx context.Context, program *playout.RTPAsset, o *parsedAsset, segment int,
) (*playout.Segment, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	seg, err := program.Packetize(ctx, l.fileOf(o), segment)
	if errors.Is(err, errChanged) {
		l.evict(o)
		if latest, openErr := l.getAsset(ctx, &o.variantRef); openErr == nil &&
			latest.asset.Version == o.asset.Version {
			seg, err = program.Packetize(ctx, l.fileOf(latest), segment)
		}
	}
	l.warn(path.Dir(o.path), o.asset.Warnings()...)
	if cause := index.FormatError(""); errors.As(err, &cause) {
		l.log.Warn("cannot read a segment of a VOD asset", zap.String("path", o.path), zap.Error(err))
	}
	if err != nil {
		return nil, 0, err
	}
	return seg, seg.MemorySize(), nil
}

// Join returns the near-VOD channel for a viewer that wants the given offset now.
func (p *Presentation) Join(offset time.Duration, now time.Time) Channel {
	return Channel{p, p.carousel.pickChannel(p.join, offset, now)}
}

// A Channel is a near-VOD channel: a live stream that loops one asset.
type Channel struct {
	presentation *Presentation
	number       int
}

// Path returns the path at which the channel is a live stream.
func (c Channel) Path() string {
	return fmt.Sprintf("%s/%s/%d", c.presentation.Path, channelDir, c.number)
}

// Offset returns the channel's position in the asset at a given time. It allows for the rounding in a time that was
// derived from an RTP timestamp.
func (c Channel) Offset(at time.Time) time.Duration {
	const rounded = time.Millisecond / 4
	_, offset := c.presentation.carousel.position(c.number, at.Add(rounded))
	return max(0, offset-rounded)
}
