package rtpjpeg

import (
	"context"
	"errors"
	"sync/atomic"

	"weir/splitter/internal/media"
)

// ErrTracks is returned by NewPackager if the flow has no RTP/JPEG track.
var ErrTracks = errors.New("no Motion JPEG track")

// A Packager keeps the newest frame of a flow for all viewers. Each frame is complete in itself, so a slow viewer skips
// frames and holds just one in memory.
//
// WriteFrame and Close must not be called concurrently. Start and Next are safe for concurrent use.
type Packager struct {
	media.PlainSink
	track  media.Track
	newest atomic.Pointer[Frame] // has no JPEG before the first frame
}

// A Frame is one picture of the stream. It is immutable.
type Frame struct {
	JPEG   []byte
	Number uint64 // counts from 1

	superseded chan struct{} // closed when there is a newer frame, or the stream has ended
}

// NewPackager returns a packager for the JPEG track among tracks.
func NewPackager(tracks []media.Track) (*Packager, error) {
	t := media.Select(tracks, media.Video, media.Is(media.JPEG))
	if t == nil {
		return nil, ErrTracks
	}
	p := &Packager{track: *t}
	p.newest.Store(&Frame{superseded: make(chan struct{})})
	return p, nil
}

// Tracks implements frames.Sink.
func (p *Packager) Tracks() []media.Track { return []media.Track{p.track} }

// WriteFrame implements frames.Sink. It keeps the frame's data, which Depacketizer never reuses.
func (p *Packager) WriteFrame(f *media.Frame) {
	old := p.newest.Load()
	p.newest.Store(&Frame{JPEG: f.Data, Number: old.Number + 1, superseded: make(chan struct{})})
	close(old.superseded)
}

// Close ends the stream for all viewers.
func (p *Packager) Close() { close(p.newest.Load().superseded) }

// Start returns the newest frame, waiting for one if necessary. It returns nil if the stream ends or ctx is done first.
func (p *Packager) Start(ctx context.Context) *Frame {
	f := p.newest.Load()
	if f.JPEG == nil {
		return p.Next(ctx, f)
	}
	return f
}

// Next is like Start, but waits for a frame that is newer than f.
func (p *Packager) Next(ctx context.Context, f *Frame) *Frame {
	select {
	case <-f.superseded:
		if newest := p.newest.Load(); newest != f && ctx.Err() == nil {
			return newest
		}
	case <-ctx.Done():
	}
	return nil
}
