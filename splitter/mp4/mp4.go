// Package mp4 packages a live flow as fragmented MP4 (ISO/IEC 14496-12 §8.8). Each fragment holds one video frame and
// the audio that arrived with it, and is built once for all viewers.
//
//	RTP ──► video and audio frames ──► fragment ──► fragment ──► …   (a list; each viewer has a position in it)
//
// The output has at most one video track (H.264, H.265, AV1 or VP9) and one audio track (AAC, Opus, or G.711 as FLAC).
// MPEG audio is used only if the flow has none of these. A frame is published when the next one arrives, since only
// then is its duration known.
//
// The package starts no goroutines and knows nothing of HTTP. The caller calls Work when the flow has new packets.
// Boxes are written by hand, so that a fragment takes one buffer of the exact size.
package mp4

import (
	"context"
	"errors"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/chain"
	"weir/splitter/frames"
	"weir/splitter/internal/format/backlog"
	"weir/splitter/internal/format/codec"
)

// A PacketReader provides the RTP packets of a flow and the sync between its tracks.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
	// Date returns the capture time of a track's timestamp, by the flow's clock.
	Date(ts uint32, track int) time.Time
}

// ErrTracks is returned by New if the flow has no supported track.
var ErrTracks = errors.New("no H.264, H.265, AV1, VP9, AAC, MPEG audio, Opus or G.711 track")

// A Packager turns one flow into fragments. Work, Date and Close must not be called concurrently. Start, Skip and
// Newest are safe for concurrent use.
type Packager struct {
	src   PacketReader
	media []sdp.Media
	video *videoTrack  // nil for an audio-only stream
	audio *audioTrack  // nil for a video-only stream
	init  *InitSegment // nil until the codec configuration is known

	probe        aacConfigProbe
	omittedAudio string // name of an unsupported audio codec, or ""

	start time.Duration // see StartAt
	shift time.Duration // added to all decode times

	tail    *Fragment
	tracker *backlog.LiveEdgeTracker[Fragment]
}

// New returns a packager for the flow that media describes.
func New(src PacketReader, media []sdp.Media) (*Packager, error) {
	p := &Packager{src: src, media: media, tail: &Fragment{Link: chain.New[Fragment]()}}
	p.tracker = backlog.New(p.tail, (*Fragment).position, (*Fragment).Relink)
	for i := range media {
		m := &media[i]
		if !m.IsPlayable() {
			continue
		}
		if v := frames.NewVideoDepacketizer(m); v != nil && p.video == nil {
			p.video = &videoTrack{VideoDepacketizer: v, track: i}
		}
		if v := newAudioFormat(m); v != nil && p.audio == nil {
			p.audio = &audioTrack{audioFormat: v, track: i}
		}
	}
	if p.video != nil {
		p.startProbe()
		if p.audio == nil {
			p.omittedAudio = omittedAudioName(media)
		}
		return p, nil
	}
	if p.audio != nil {
		p.init = newInitSegment([]*trackConfig{new(p.audio.trackConfig)})
	} else if p.audio = findMPEGAudio(media); p.audio == nil {
		return nil, ErrTracks
	}
	p.audio.start(0, p.audio.Rate)
	return p, nil
}

// StartAt makes the first fragment begin at the given decode time, so that the output continues an earlier one. It must
// be called before Work.
func (p *Packager) StartAt(at time.Duration) { p.start = at }

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, track := p.nextPacket()
		if pkt == nil {
			return false
		}
		n += len(pkt)
		switch {
		case p.video != nil && track == p.video.track:
			p.writeVideo(pkt)
		case p.audio != nil && track == p.audio.track:
			p.writeAudio(pkt)
		}
	}
	return true
}

// Newest returns the most recent fragment. If there is none yet, it returns an empty placeholder whose successor will
// be the first fragment.
func (p *Packager) Newest() *Fragment { return p.tracker.Newest() }

// Date returns the capture time of a fragment's video frame, or of its audio if there is no video.
func (p *Packager) Date(f *Fragment) time.Time {
	track, l := 0, (*frames.TimestampUnwrapper)(nil)
	if p.video != nil {
		track, l = p.video.track, &p.video.Line
	} else {
		track, l = p.audio.track, &p.audio.TimestampUnwrapper
	}
	return p.src.Date(l.Last, track).Add(f.Begins - p.shift - p.duration(l.At))
}

// duration converts ticks of the first track to a duration.
func (p *Packager) duration(ticks int64) time.Duration { return rtp.Duration(ticks, p.timescale()) }

// Close ends the stream for all viewers.
func (p *Packager) Close() { p.tail.End() }

// Start returns the newest fragment at which a player can start, waiting for one if necessary. It returns nil if the
// stream ends or ctx is done first.
func (p *Packager) Start(ctx context.Context) *Fragment {
	return p.tracker.Start(ctx, (*Fragment).Next)
}

// Skip lets a slow viewer catch up. Given the viewer's next fragment f, it normally returns f. If the viewer is far
// behind, it returns the newest keyframe instead, or the live edge if there is no newer keyframe and the backlog
// exceeds 16 MiB.
func (p *Packager) Skip(f *Fragment) *Fragment { return p.tracker.Skip(f) }

// timescale returns the clock rate of the first track.
func (p *Packager) timescale() int {
	if p.video != nil {
		return p.video.Rate
	}
	return p.audio.Rate
}

// publish builds fragment f from runs and appends it to the list of fragments. The caller sets only f's flags, such as
// Key.
func (p *Packager) publish(runs []sampleRun, f *Fragment) {
	f.Link, f.Head, f.number = chain.New[Fragment](), p.init, p.tail.number+1
	if f.number == 1 && p.start > 0 {
		p.shift = (max(0, p.start-p.duration(runs[0].dts)) + time.Millisecond).Truncate(time.Millisecond)
	}
	for i := range runs {
		runs[i].dts += codec.Ticks(p.shift, p.init.configs[runs[i].track-1].timescale)
	}
	f.Begins, f.Lasts = p.duration(runs[0].dts), p.duration(runs[0].duration())
	f.Bytes = marshalFragment(f.number, runs)
	f.offset = p.tail.offset + int64(len(p.tail.Bytes))
	if f.Key {
		p.tracker.Add(f, f)
	} else {
		p.tracker.Add(f, nil)
	}
	p.tail.Add(f)
	p.tail = f
}
