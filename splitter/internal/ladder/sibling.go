package ladder

import (
	"hash/crc32"
	"time"

	"weir/splitter/flow"
	"weir/splitter/internal/format/media"
)

// The outputs of one encoder have the same timestamps, but may differ by seconds in latency. Encoders that start apart
// count from 0 too, so similar timestamps need a confirmation.

const (
	// maxLookahead is how much later than another an output of the same encoder may arrive.
	maxLookahead = 5 * time.Second
	// maxConnectDifference is how far apart one encoder connects two outputs.
	maxConnectDifference = 500 * time.Millisecond
	// minEqualFrames is how many audio frames two renditions must have in common.
	minEqualFrames = 2
)

// findSibling returns the clock of a running rendition that has the same source clock as r, or nil.
func (p *Packager) findSibling(r *rendition) *renditionClock {
	for _, o := range p.renditions {
		if o.clock == nil || o.clock.isLost.Load() || r.hasOneClock {
			continue
		}
		if p.haveConnectedTogether(r, o) || r.recentAudio().overlaps(o.recentAudio()) {
			return o.clock
		}
	}
	return nil
}

func (p *Packager) haveConnectedTogether(a, b *rendition) bool {
	at := p.Feed.PublishedSince(a.Rendition)
	return !at.IsZero() && at.Sub(p.Feed.PublishedSince(b.Rendition)).Abs() < maxConnectDifference
}

// An audioFingerprint identifies the audio in a flow's history.
type audioFingerprint struct {
	track media.Track
	flow  *flow.Flow
	times map[uint32][]time.Duration // source timestamps, by the checksum of the frame
}

func (r *rendition) recentAudio() *audioFingerprint {
	a := &audioFingerprint{flow: r.member.Stage.Flow, times: map[uint32][]time.Duration{}}
	if t := media.Select(r.member.Stage.Tracks(), media.Audio, media.Any); t != nil {
		a.track = *t
		r.member.Attach(a, (*flow.Flow).NewHistoryReader)()
	}
	return a
}

func (a *audioFingerprint) Tracks() []media.Track { return []media.Track{a.track} }

func (a *audioFingerprint) WriteFrame(f *media.Frame) {
	sum := crc32.ChecksumIEEE(f.Data)
	a.times[sum] = append(a.times[sum], a.flow.SourceTimeOf(f.PTS))
}

// overlaps reports whether both have the same frames at about the same times: ffmpeg shifts an output with B-frames.
// Frames that recur, like silence, prove nothing.
func (a *audioFingerprint) overlaps(b *audioFingerprint) bool {
	equal := 0
	for sum, ours := range a.times {
		theirs := b.times[sum]
		if len(ours) == 1 && len(theirs) == 1 && sourceDistance(ours[0], theirs[0]).Abs() < maxLatencyDifference {
			equal++
		}
	}
	return equal >= minEqualFrames
}
