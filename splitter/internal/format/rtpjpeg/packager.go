package rtpjpeg

import (
	"context"
	"errors"
	"sync/atomic"

	"weir/proxy/sdp"
)

// A PacketReader provides the RTP packets of a flow.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet.
	Packet() (pkt []byte, track int)
}

// ErrTracks is returned by NewPackager if the flow has no RTP/JPEG track.
var ErrTracks = errors.New("no Motion JPEG track")

// A Packager depacketizes a flow once for all viewers, and keeps only the newest frame. Each frame is complete in
// itself, so a slow viewer skips frames and holds just one in memory.
//
// Work and Close must not be called concurrently. Start and Next are safe for concurrent use.
type Packager struct {
	src          PacketReader
	track        int
	depacketizer Depacketizer
	newest       atomic.Pointer[Frame] // has no JPEG before the first frame
}

// A Frame is one picture of the stream. It is immutable.
type Frame struct {
	JPEG   []byte
	Number uint64 // counts from 1

	superseded chan struct{} // closed when there is a newer frame, or the stream has ended
}

// NewPackager returns a packager for the first RTP/JPEG track in media.
func NewPackager(src PacketReader, media []sdp.Media) (*Packager, error) {
	for i := range media {
		if media[i].IsPlayable() && IsTrack(&media[i]) {
			p := &Packager{src: src, track: i}
			p.newest.Store(&Frame{superseded: make(chan struct{})})
			return p, nil
		}
	}
	return nil, ErrTracks
}

// Work consumes up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, track := p.src.Packet()
		if pkt == nil {
			return false
		}
		if n += len(pkt); track != p.track {
			continue
		}
		if jpeg := p.depacketizer.Depacketize(pkt); jpeg != nil {
			old := p.newest.Load()
			p.newest.Store(&Frame{JPEG: jpeg, Number: old.Number + 1, superseded: make(chan struct{})})
			close(old.superseded)
		}
	}
	return true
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
