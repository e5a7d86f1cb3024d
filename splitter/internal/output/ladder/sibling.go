package ladder

import (
	"hash/crc32"
	"slices"
	"time"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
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

// A sibling is a running rendition that has the source clock of a new one.
type sibling struct {
	*renditionClock
	ahead time.Duration // its PTS minus that of the new one, for the same frame
}

// findSibling returns nil if r has none.
func (p *Packager) findSibling(r *rendition) *sibling {
	for _, o := range p.renditions {
		if o.clock == nil || o.clock.isLost.Load() || r.hasOneClock {
			continue
		}
		if ahead, ok := r.recentAudio().distanceTo(o.recentAudio()); ok {
			return &sibling{o.clock, ahead}
		}
		if p.haveConnectedTogether(r, o) {
			return &sibling{o.clock, distanceBySource(r.member.Stage.Flow, o.clock.flow)}
		}
	}
	return nil
}

// distanceBySource returns how much higher the PTS of the same source timestamp is in b than in a.
func distanceBySource(a, b *flow.Flow) time.Duration {
	from, _ := a.LiveEdge()
	to, _ := b.LiveEdge()
	return to - from - sourceDistance(a.SourceTimeOf(from), b.SourceTimeOf(to))
}

func (p *Packager) haveConnectedTogether(a, b *rendition) bool {
	at := p.Feed.PublishedSince(a.Rendition)
	return !at.IsZero() && at.Sub(p.Feed.PublishedSince(b.Rendition)).Abs() < maxConnectDifference
}

// An audioFingerprint identifies the audio in a flow's history.
type audioFingerprint struct {
	media.PlainSink
	track media.Track
	times map[uint32][]time.Duration // PTS, by the checksum of the frame
}

func (r *rendition) recentAudio() *audioFingerprint {
	a := &audioFingerprint{times: map[uint32][]time.Duration{}}
	if t := media.Select(r.member.Stage.Tracks(), media.Audio, media.Any); t != nil {
		a.track = *t
		r.member.Attach(a, (*flow.Flow).NewHistoryReader)()
	}
	return a
}

func (a *audioFingerprint) Tracks() []media.Track { return []media.Track{a.track} }

func (a *audioFingerprint) WriteFrame(f *media.Frame) {
	sum := crc32.ChecksumIEEE(f.Data)
	a.times[sum] = append(a.times[sum], f.PTS)
}

// distanceTo returns how much higher the PTS of the same frames is in b, if they agree on that. Frames that recur, like
// silence, prove nothing.
func (a *audioFingerprint) distanceTo(b *audioFingerprint) (d time.Duration, ok bool) {
	var all []time.Duration
	for sum, ours := range a.times {
		if theirs := b.times[sum]; len(ours) == 1 && len(theirs) == 1 {
			all = append(all, theirs[0]-ours[0])
		}
	}
	if len(all) < minEqualFrames {
		return 0, false
	}
	slices.Sort(all)
	return all[len(all)/2], all[len(all)-1]-all[0] < maxLatencyDifference
}
