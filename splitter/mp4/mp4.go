// Package mp4 makes an endless MP4 of a live flow: a head, and fragments of one picture each with the
// sound that came with it (ISO/IEC 14496-12 §8.8). The fragments are made once and are the same for everybody.
//
//	packets ──► pictures, frames of sound ──► fragment ──► fragment ──► …   (a list: each viewer holds a place)
//
// It knows nothing of HTTP, sessions or rights, starts no goroutine and waits for nobody: whoever feeds
// it calls Work when there are packets. It decodes nothing.
//
// Pictures are H.264 or H.265, sound is AAC (RFC 3640), Opus or G.711, one track of each. Where there is none of these, it
// is MPEG audio, such as MP3. A picture is a fragment when the next one begins, since only then it is known how long it lasts.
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
)

// A Source gives the packets of a flow, and relates the clocks of its tracks.
type Source interface {
	// Packet returns the next packet of RTP and the number of its track; nil: there is none yet. It
	// is good until the next call.
	Packet() (pkt []byte, track int)
	// Align returns the time stamp that one track has when that of another one is played.
	Align(ts uint32, from, to int) uint32
	// Date returns when what has a time stamp of a track was taken, by the clock of the flow.
	Date(ts uint32, track int) time.Time
}

// ErrTracks says that a flow has nothing that can be packaged.
var ErrTracks = errors.New("no track of H.264, H.265, AAC, MPEG audio, Opus or G.711")

// A Packager makes the fragments of one flow. New, Work and Close are for one goroutine at a time, Start and Skip
// for any.
type Packager struct {
	src   Source
	video *videoTrack  // nil: there is only sound
	audio *audioTrack  // nil: there are only pictures
	init  *InitSegment // nil: nothing can be shown yet

	omittedAudio string // the codec of sound that is left out; "" for none

	tail    *Fragment
	tracker *backlog.Tracker[Fragment]
}

// New packages a flow that is described by media.
func New(src Source, media []sdp.Media) (*Packager, error) {
	p := &Packager{src: src, tail: &Fragment{Link: chain.New[Fragment]()}}
	p.tracker = backlog.New(p.tail, func(f *Fragment) (int64, time.Duration) { return f.offset, f.Begins })
	for i := range media {
		m := &media[i]
		if !m.IsPlayable() {
			continue
		}
		if v := frames.NewVideoDepacketizer(m); v != nil && p.video == nil {
			p.video = &videoTrack{VideoDepacketizer: v, track: i}
		}
		if v := newAudioFormat(m); v != nil && p.audio == nil {
			p.audio = &audioTrack{audioFormat: *v, track: i}
		}
	}
	if p.video != nil {
		if p.audio == nil {
			p.omittedAudio = omittedAudioName(media)
		}
		return p, nil
	}
	if p.audio != nil {
		p.init = newInitSegment([]*trackConfig{&p.audio.trackConfig})
	} else if p.audio = findMPEGAudio(media); p.audio == nil {
		return nil, ErrTracks
	}
	p.audio.started = true
	return p, nil
}

// Work packages what the source has, some limit bytes at most, and reports whether it has left some.
func (p *Packager) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, track := p.src.Packet()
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

// Newest returns the last fragment there is. Before the first one it is an empty one, which that follows.
func (p *Packager) Newest() *Fragment { return p.tracker.Newest() }

// Date returns when the pictures of a fragment were taken, or its sound if there is only that.
func (p *Packager) Date(f *Fragment) time.Time {
	track, l := 0, (*frames.Timeline)(nil)
	if p.video != nil {
		track, l = p.video.track, &p.video.Line
	} else {
		track, l = p.audio.track, &p.audio.Timeline
	}
	return p.src.Date(l.Last, track).Add(f.Begins - p.duration(l.At))
}

// time is that of ticks of the leading track.
func (p *Packager) duration(ticks int64) time.Duration { return rtp.Duration(ticks, p.timescale()) }

// Close ends the file for all who read it.
func (p *Packager) Close() { p.tail.End() }

// Start returns the newest fragment that a player can begin with, and waits for one if there is none. It is nil
// if none comes, or ctx is done.
func (p *Packager) Start(ctx context.Context) *Fragment {
	return p.tracker.Start(ctx, (*Fragment).Next)
}

// Skip returns where somebody goes on whose turn is f: there, or at the newest key frame if that is far behind.
func (p *Packager) Skip(f *Fragment) *Fragment { return p.tracker.Skip(f) }

// rate is that of the leading track's clock.
func (p *Packager) timescale() int {
	if p.video != nil {
		return p.video.Rate
	}
	return p.audio.Rate
}

// append shows everybody another fragment.
func (p *Packager) publish(runs []sampleRun, key, afterGap bool) {
	f := &Fragment{Link: chain.New[Fragment](), Head: p.init, Key: key, Away: afterGap, number: p.tail.number + 1}
	f.Begins, f.Lasts = p.duration(runs[0].dts), p.duration(runs[0].duration())
	f.Bytes = marshalFragment(f.number, runs)
	f.offset = p.tail.offset + int64(len(p.tail.Bytes))
	if key {
		p.tracker.Add(f, f)
	} else {
		p.tracker.Add(f, nil)
	}
	p.tail.Add(f)
	p.tail = f
}
