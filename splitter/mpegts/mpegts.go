// Package mpegts makes one transport stream of a live flow (ISO/IEC 13818-1), once for all who read it.
//
//	packets ──► pictures, frames of sound ──► burst ──► burst ──► …   (a list: each reader holds a place)
//	   └─────── packets of a flow that is a transport stream already ──┘
//
// Whoever feeds a Packager calls Work when there are packets. A receiver takes bursts:
//
//	for b := p.Start(ctx); b != nil; b = p.Skip(b.Next(ctx)) { … }
//
// The bytes of a burst are whole packets of 188 bytes, and shared: nobody changes them. Each burst says when it leaves and for
// how long, by the clock that is in the stream (PCR). Its packets leave evenly in that time: packet i of n at At + i·Lasts/n.
// Whoever sends them so has an even PCR; whoever sends over TCP need not wait. Between bursts that clock may stand still or
// jump, as when the source was away. A sender that moves packets, or puts Null ones between them, gives each PCR its new
// time with Restamp.
//
// A reader begins at tables and a key frame, which has its parameter sets with it. Pictures are H.264, H.265 or MPEG-2 video, sound is
// AAC, MPEG audio, AC-3 or Opus. G.711 comes as samples (SMPTE 302M), which players of transport streams know. A flow that is
// a transport stream passes as it is.
//
// A Demuxer does the opposite: it takes a transport stream apart into tracks of RTP, for outputs that know nothing else. Read takes
// a piece of a stored one apart into frames, with all their times.
//
// The package knows nothing of HTTP, sockets or rights, starts no goroutine and waits for nobody.
package mpegts

import (
	"context"
	"errors"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/chain"
	"weir/splitter/internal/format/backlog"
)

// A Source gives the packets of a flow, and relates the clocks of its tracks.
type Source interface {
	// Packet returns the next packet of RTP and the number of its track; nil: there is none yet. It
	// is good until the next call.
	Packet() (pkt []byte, track int)
	// Align returns the time stamp that one track has when that of another one is played.
	Align(ts uint32, from, to int) uint32
}

// ErrTracks says that a flow has nothing that players of transport streams know.
var ErrTracks = errors.New("no track that a transport stream can have")

// A Packager makes the bursts of one flow. New, Work and Close are for one goroutine at a time, Start and Skip for any.
type Packager struct {
	// Gather is how long bursts are at least, but for the last one before a key frame; 0: each has one picture. It is set before
	// Work. Few large ones are cheap to send over TCP. Who sends at the times that bursts say leaves it at 0.
	Gather time.Duration

	src    Source
	stream interface {
		consume(pkt []byte, track int)
		flush() // there is nothing more for now
	}

	tail    *Burst
	tracker *backlog.Tracker[Burst]
}

// New packages a flow that is described by media.
func New(src Source, media []sdp.Media) (*Packager, error) {
	p := &Packager{src: src, tail: &Burst{Link: chain.New[Burst]()}}
	p.tracker = backlog.New(p.tail, func(b *Burst) (int64, time.Duration) { return b.offset, b.At })
	for i := range media {
		if m := &media[i]; m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T {
			p.stream = &passthrough{p: p, track: i}
			return p, nil
		}
	}
	mux := newMuxer(p, media)
	if mux == nil {
		return nil, ErrTracks
	}
	p.stream = mux
	return p, nil
}

// Work packages what the source has, some limit bytes at most, and reports whether it has left some.
func (p *Packager) Work(limit int) (left bool) {
	for n := 0; n < limit; {
		pkt, track := p.src.Packet()
		if pkt == nil {
			p.stream.flush()
			return false
		}
		n += len(pkt)
		p.stream.consume(pkt, track)
	}
	return true
}

// Close ends the stream for all who read it.
func (p *Packager) Close() { p.tail.End() }

// Start returns the newest burst that a player can begin with, and waits for one if there is none. It is nil if none comes,
// or ctx is done.
func (p *Packager) Start(ctx context.Context) *Burst { return p.tracker.Start(ctx, (*Burst).Next) }

// Skip returns where somebody goes on whose turn is b: there, or at the newest key frame if that is far behind.
func (p *Packager) Skip(b *Burst) *Burst {
	if b == nil {
		return nil
	}
	return p.tracker.Skip(b)
}

// burst makes a burst, which show shows everybody.
func (p *Packager) newBurst(packets []byte, at, length time.Duration) *Burst {
	return &Burst{Link: chain.New[Burst](), Bytes: packets, At: at, Lasts: length, offset: p.tail.offset + int64(len(p.tail.Bytes))}
}

// show adds a burst to the list. begins is where players begin from now on; nil: where they did.
func (p *Packager) publish(b, begins *Burst) {
	p.tracker.Add(b, begins)
	p.tail.Add(b)
	p.tail = b
}
