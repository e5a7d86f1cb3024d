package vod

import (
	"context"
	"math"
	"net/http"
	"net/url"
	"sort"
	"strconv"
	"time"

	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/vod/asset/index"
)

// In near-VOD, an asset loops on several channels with staggered start times. A viewer joins the channel closest to the
// wanted position, so many viewers request the same segments at the same time.
//
// A channel's position is a function of the wall clock. All edges therefore agree, and nothing runs without viewers.
// Timestamps continue across loops, so players see no discontinuity.
//
// Over RTSP, each watched channel is a live stream; see channel.go.

// The default and the minimum time between two near-VOD channels.
const (
	defaultStagger = 5 * time.Minute
	minStagger     = 10 * time.Second
)

// An nvodChannelSet is the set of near-VOD channels of one asset.
type nvodChannelSet struct {
	*index.Asset
	count     int64
	recording *rtspRecording // nil for a file
}

// newCarousel returns the near-VOD channels of an asset. Their start times are spread evenly over its duration, about
// stagger apart.
func newCarousel(a *index.Asset, stagger time.Duration) nvodChannelSet {
	return nvodChannelSet{Asset: a, count: int64(ChannelCount(a.Loop, stagger))}
}

// minChannels is the minimum number of near-VOD channels per asset. A short asset gets fewer only if they would be less
// than minStagger apart. With a single channel, a viewer that wants the start might get the end.
const minChannels = 4

// ChannelCount returns the number of near-VOD channels for an asset of the given duration.
func ChannelCount(duration, stagger time.Duration) int {
	stagger = min(stagger, max(duration/minChannels, minStagger))
	return max(1, int(math.Round(float64(duration)/float64(stagger))))
}

// minLoopDuration is the duration that an asset needs in order to have near-VOD channels. An asset of a single frame
// could otherwise loop a thousand times per second.
const minLoopDuration = 2 * time.Second

func (c nvodChannelSet) canLoop() bool { return c.Loop >= minLoopDuration }

// position returns the number of loops that a channel has completed since the Unix epoch, and its offset in the asset.
func (c nvodChannelSet) position(channel int, now time.Time) (loops int64, offset time.Duration) {
	since := time.Duration(now.UnixNano()) + c.lead(channel)
	return int64(since / c.Loop), since % c.Loop
}

// lead returns how far a channel is ahead of channel 0.
func (c nvodChannelSet) lead(channel int) time.Duration {
	return time.Duration(int64(c.Loop)/c.count*int64(channel)) - c.recording.delay(channel)
}

// isCurrentLoop reports whether the given repetition of a looping asset is about to play, or has played within the last
// hour. Serving arbitrary loop numbers would let a client fill caches with copies of the same media.
func (c nvodChannelSet) isCurrentLoop(loop int64, now time.Time) bool {
	first, _ := c.position(0, now)
	return loop <= first+3+int64(4*c.MaxSegmentDuration()/c.Loop) && loop >= first-2-int64(time.Hour/c.Loop)
}

// Values of -vod.nvod-join.
const (
	joinClosest = "closest"
	joinNext    = "next"  // the closest channel at or after the position
	joinPrior   = "prior" // the closest channel at or before the position
)

// pickChannel returns the channel closest to an offset in the asset, and the earlier one in a tie. The policy joinNext
// prefers channels at or after the offset, and joinPrior those at or before it.
func (c nvodChannelSet) pickChannel(policy string, to time.Duration, now time.Time) (best int) {
	bestDistance := time.Duration(math.MaxInt64)
	for k := range int(c.count) {
		_, offset := c.position(k, now)
		off := (offset - to).Abs()
		if policy == joinNext && offset < to || policy == joinPrior && offset > to {
			off += c.Loop
		}
		if off < bestDistance || off == bestDistance && offset < to {
			best, bestDistance = k, off
		}
	}
	return best
}

// nvodPlaylist returns the multivariant playlist of the channel closest to the query parameter t.
func (l *Library) nvodPlaylist(
	ctx context.Context, e *catalogEntry, query string, isTS bool,
) (*generatedHTTPResponse, error) {
	all, _, err := l.openVariants(ctx, e)
	if err != nil {
		return nil, err
	}
	if err := checkPlayable(all[0].Asset); err != nil {
		return nil, err
	}
	q, _ := url.ParseQuery(query) // malformed parameters are not ours
	seconds, err := strconv.ParseFloat(q.Get("t"), 64)
	if q.Get("t") != "" && (err != nil || !(seconds >= 0 && seconds < 1e6)) {
		return errorResponse(http.StatusBadRequest, "The parameter t must be an offset in seconds."), nil
	}
	closest := newCarousel(all[0].Asset, e.stagger).pickChannel(l.join, time.Duration(seconds*float64(time.Second)),
		time.Now())
	name := func(variant int) string { return channelPlaylistName(closest, variant) }
	return l.multivariantPlaylist(e, program{variants: all}, name, isTS), nil
}

// channelPlaylist returns the media playlist of one variant of a near-VOD channel.
func (l *Library) channelPlaylist(
	ctx context.Context, e *catalogEntry, channel, variant, track int,
) (*manifest.MediaPlaylist, error) {
	o, _, err := l.open(ctx, e, variant, true)
	if err != nil {
		return nil, err
	}
	c := newCarousel(o.asset, e.stagger)
	if int64(channel) >= c.count {
		return nil, errNoSegment
	}
	return c.playlist(channel, variant, track, time.Now()), nil
}

// maxChannelSegments bounds a channel's playlist, for assets whose segments are far shorter than the target duration.
const maxChannelSegments = 4096

// playlist returns a channel's live media playlist. It extends three target durations into the future, because players
// start that far before the end (RFC 8216 §6.3.3).
func (c nvodChannelSet) playlist(channel, variant, track int, now time.Time) *manifest.MediaPlaylist {
	const pastSegments = 4
	count, begins := int64(len(c.Segments)), c.Segments[0].Begins
	last := c.Loop - c.Segments[count-1].Begins + begins
	target := targetDuration(max(c.MaxSegmentDuration(), last))
	loop, offset := c.position(channel, now)
	playing := sort.Search(len(c.Segments)-1, func(n int) bool { return c.Segments[n].End()-begins >= offset })
	name := segmentName{variant: variant, version: c.Version, track: track, number: -1}
	p := manifest.MediaPlaylist{
		TargetDuration: target, MediaSequence: max(0, loop*count+int64(playing)-pastSegments), Init: name.String(),
	}
	for sequence := p.MediaSequence; len(p.Segments) < maxChannelSegments; sequence++ {
		name.number, name.loop = int(sequence%count), sequence/count
		s := c.Segments[name.number]
		if name.number == len(c.Segments)-1 {
			s.Lasts = last
		}
		startsIn := time.Duration(name.loop-loop)*c.Loop + s.Begins - begins - offset
		if startsIn >= 3*target {
			break
		}
		entry := manifest.Segment{URI: name.String(), Duration: s.Lasts, Date: now.Add(startsIn)}
		p.Segments = append(p.Segments, entry)
	}
	return &p
}
