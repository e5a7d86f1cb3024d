// Package mpegts multiplexes and demultiplexes MPEG transport streams (ISO/IEC 13818-1).
//
// A Packager turns a live flow into one transport stream for all viewers:
//
//	video and audio frames ──────────┬──► burst ──► burst ──► …   (a list; each viewer has a position in it)
//	a flow that is already MPEG-TS ──┘
//
// A viewer reads bursts:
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
// A Demuxer converts a live transport stream to RTP tracks, and ReadAll converts part of a stored one to frames. A
// TrackSink and ReadAll also get audio descriptions, subtitles and markers. Section numbers in this package refer to
// ISO/IEC 13818-1. The package starts no goroutines and opens no sockets.
package mpegts

import (
	"context"
	"errors"
	"slices"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
)

// ErrTracks is returned for a flow that has no track that MPEG-TS can carry.
var ErrTracks = errors.New("no track that MPEG-TS can carry")

// A Packager turns the frames of one flow into bursts of TS packets. WriteFrame, Flush and Close must not be called
// concurrently. The other methods are safe for concurrent use.
type Packager struct {
	media.PlainSink
	// Gather is the minimum duration of a burst, except before a keyframe. Set it before the first frame. Long bursts
	// are cheaper to send over TCP. A paced sender leaves it at 0, which gives one burst per frame.
	Gather time.Duration

	tracks      []media.Track
	muxer       *muxer // nil if the flow is already MPEG-TS
	passthrough passthroughChunker

	tail    *PacketBurst
	tracker *backlog.LiveEdgeTracker[PacketBurst]
}

// NewPackager returns a packager for a flow with the given tracks.
func NewPackager(tracks []media.Track) (*Packager, error) {
	p := &Packager{tail: &PacketBurst{Link: backlog.NewLink[PacketBurst]()}}
	p.tracker = backlog.New(p.tail, (*PacketBurst).position, (*PacketBurst).Relink)
	if i := slices.IndexFunc(tracks, func(t media.Track) bool { return t.Codec == media.MPEGTS }); i >= 0 {
		p.tracks, p.passthrough.p = tracks[i:i+1], p
		return p, nil
	}
	p.muxer, p.tracks = newMuxer(p, tracks)
	if len(p.tracks) == 0 {
		return nil, ErrTracks
	}
	return p, nil
}

// Tracks implements frames.Sink.
func (p *Packager) Tracks() []media.Track { return p.tracks }

// WriteFrame implements frames.Sink.
func (p *Packager) WriteFrame(f *media.Frame) {
	switch {
	case p.muxer == nil:
		p.passthrough.write(f)
	case f.Video != nil:
		p.muxer.writeVideo(f)
	default:
		p.muxer.writeAudio(f)
	}
}

// FlushFrames implements frames.Sink. It publishes the packets of a flow that is already MPEG-TS.
func (p *Packager) FlushFrames() { p.passthrough.flush() }

// Position returns the number of bytes that have been published.
func (p *Packager) Position() int64 {
	b := p.tracker.Newest()
	return b.offset + int64(len(b.Bytes))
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
		Link: backlog.NewLink[PacketBurst](), Bytes: packets, At: at, Lasts: length,
		offset: p.tail.offset + int64(len(p.tail.Bytes)),
	}
}

// publish appends b to the list of bursts. If begins is not nil, new viewers start at that burst.
func (p *Packager) publish(b, begins *PacketBurst) {
	p.tracker.Add(b, begins)
	p.tail.Add(b)
	p.tail = b
}

// A PacketBurst is a run of TS packets with its send schedule. All viewers share it, so it must not be modified.
type PacketBurst struct {
	backlog.Link[PacketBurst]

	Bytes []byte        // whole 188-byte packets
	At    time.Duration // send time of the first packet, on the PCR clock
	Lasts time.Duration // time over which the packets are evenly spread

	// IsPassthrough reports that the packets have their source's PCRs, which are unrelated to At.
	IsPassthrough bool

	offset int64 // bytes of the stream before it
}

func (b *PacketBurst) position() (offset int64, at time.Duration) { return b.offset, b.At }
