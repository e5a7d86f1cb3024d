// Package mpegts multiplexes and demultiplexes MPEG transport streams (ISO/IEC 13818-1).
//
// A Packager turns a live flow into one transport stream for all viewers:
//
//	RTP ──► video and audio frames ──► burst ──► burst ──► …   (a list; each viewer has a position in it)
//	 └───── a flow that is already MPEG-TS ──┘
//
// The caller calls Work when the flow has new packets. A viewer reads bursts:
//
//	for b := p.Start(ctx); b != nil; b = p.Skip(b.Next(ctx)) { … }
//
// Each burst has a send schedule on the PCR clock: packet i of n is due at At + i·Lasts/n. A sender that follows it
// produces an accurate PCR; a TCP sender need not wait. The clock may stall or jump between bursts, as after a source
// outage. A sender that delays packets or inserts Null packets corrects each PCR with Restamp. The PCRs of a
// PacketBurst with IsPassthrough are on the clock of its source instead.
//
// A viewer starts at a PAT, a PMT and a keyframe with its parameter sets. Video is H.264, H.265 or MPEG-2. Audio is
// AAC, MPEG audio, AC-3, E-AC-3 or Opus; G.711 is converted to SMPTE 302M PCM, which TS players support. A flow that is
// already MPEG-TS passes unchanged.
//
// A Demuxer converts a live transport stream to RTP tracks, and Read converts part of a stored one to frames. Section
// numbers in this package refer to ISO/IEC 13818-1. The package starts no goroutines and opens no sockets.
package mpegts

import (
	"context"
	"errors"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/chain"
	"weir/splitter/internal/format/backlog"
)

// A PacketReader provides the RTP packets of a flow and the sync between its tracks.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
}

// ErrTracks is returned by New if the flow has no track that MPEG-TS can carry.
var ErrTracks = errors.New("no track that MPEG-TS can carry")

// A Packager turns one flow into bursts of TS packets. Work and Close must not be called concurrently. Start and Skip
// are safe for concurrent use.
type Packager struct {
	// Gather is the minimum duration of a burst, except before a keyframe. Set it before calling Work. Long bursts are
	// cheaper to send over TCP. A paced sender leaves it at 0, which gives one burst per frame.
	Gather time.Duration

	src    PacketReader
	stream interface {
		consume(pkt []byte, track int)
		flush() // called when the source has no more packets for now
	}

	tail    *PacketBurst
	tracker *backlog.LiveEdgeTracker[PacketBurst]
}

// New returns a packager for the flow that media describes.
func New(src PacketReader, media []sdp.Media) (*Packager, error) {
	p := &Packager{src: src, tail: &PacketBurst{Link: chain.New[PacketBurst]()}}
	p.tracker = backlog.New(p.tail, (*PacketBurst).position, (*PacketBurst).Relink)
	for i := range media {
		if m := &media[i]; m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T {
			p.stream = &passthroughChunker{p: p, track: i}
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

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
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

// TrackErrors says why tracks of the output yield no frames. The errors name the codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() (errs []error) {
	if m, ok := p.stream.(*muxer); ok {
		if m.video != nil {
			errs = append(errs, m.video.Err())
		}
		for _, a := range m.audio {
			errs = append(errs, a.Err())
		}
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// Close ends the stream for all viewers.
func (p *Packager) Close() { p.tail.End() }

// Start returns the newest burst at which a player can start, waiting for one if necessary. It returns nil if the
// stream ends or ctx is done first.
func (p *Packager) Start(ctx context.Context) *PacketBurst {
	return p.tracker.Start(ctx, (*PacketBurst).Next)
}

// Skip lets a slow viewer catch up. Given the viewer's next burst b, it normally returns b. If the viewer is far
// behind, it returns the newest keyframe instead, or the live edge if there is no newer keyframe and the backlog
// exceeds 16 MiB.
func (p *Packager) Skip(b *PacketBurst) *PacketBurst {
	if b == nil {
		return nil
	}
	return p.tracker.Skip(b)
}

// newBurst returns a burst of packets that follows the last published burst. The caller passes it to publish.
func (p *Packager) newBurst(packets []byte, at, length time.Duration) *PacketBurst {
	return &PacketBurst{
		Link: chain.New[PacketBurst](), Bytes: packets, At: at, Lasts: length,
		offset: p.tail.offset + int64(len(p.tail.Bytes)),
	}
}

// publish appends b to the list of bursts. If begins is not nil, new viewers start at that burst.
func (p *Packager) publish(b, begins *PacketBurst) {
	p.tracker.Add(b, begins)
	p.tail.Add(b)
	p.tail = b
}
