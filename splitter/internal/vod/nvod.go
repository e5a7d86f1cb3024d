package vod

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weir/splitter/internal/vod/asset"
)

// Near on demand, a film runs on several channels, each a while behind the one before, over and over. Viewers join the channel that
// is closest to what they want to see, and so ask for the same segments at the same time.
//
// Where a channel is the clock says: all edges say the same. Nothing runs while nobody watches. Time stamps go on when the film begins
// anew, so that players notice nothing.
//
// Over RTSP each channel that somebody watches is a live stream (channel.go).

// stagger is how far apart channels are if nobody says otherwise.
const (
	defaultStagger = 5 * time.Minute
	minStagger     = 10 * time.Second
)

// channels are those of a film.
type carousel struct {
	*asset.Asset
	count     int64
	recording *recording // nil of a film
}

// channelsOf are about so far apart: they share the film evenly.
func newCarousel(f *asset.Asset, stagger time.Duration) carousel {
	return carousel{Asset: f, count: int64(ChannelCount(f.Loop, stagger))}
}

// few is how many channels a short film has all the same, where they are not too close together for that. With one alone, viewers who want
// the beginning might get the end.
const minChannels = 4

// Channels is on how many channels a film runs that lasts so long, if they are to be so far apart.
func ChannelCount(duration, stagger time.Duration) int {
	stagger = min(stagger, max(duration/minChannels, minStagger))
	return max(1, int(math.Round(float64(duration)/float64(stagger))))
}

// leastLoop is how long a film has to be for channels: one picture would be sent again a thousand times per second.
const minLoopDuration = 2 * time.Second

func (c carousel) canLoop() bool { return c.Loop >= minLoopDuration }

// at is how often a channel has shown the film since 1970, and where it is now.
func (c carousel) position(channel int, now time.Time) (loops int64, offset time.Duration) {
	since := time.Duration(now.UnixNano()) + c.lead(channel)
	return int64(since / c.Loop), since % c.Loop
}

// ahead is how much further on a channel is than the first one.
func (c carousel) lead(channel int) time.Duration {
	return time.Duration(int64(c.Loop)/c.count*int64(channel)) - c.recording.delay(channel)
}

// shows reports whether a channel shows the film for the so-manieth time about now, or has within the hour. All other numbers are
// made up, and would have caches store the same bytes without end.
func (c carousel) isCurrentLoop(loop int64, now time.Time) bool {
	first, _ := c.position(0, now)
	return loop <= first+3+int64(4*c.MaxSegmentDuration()/c.Loop) && loop >= first-2-int64(time.Hour/c.Loop)
}

// Ways to join a channel.
const (
	joinClosest = "closest"
	joinNext    = "next"  // of those that are there or further on in the film
	joinPrior   = "prior" // of those that are there or not yet
)

// join is the channel that shows what is closest to a place in the film. Of two it is the earlier one. A channel on the wrong side is
// taken only if there is no other one.
func (c carousel) pickChannel(policy string, to time.Duration, now time.Time) (best int) {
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

// near is the playlist of the closest channel, in all variants.
func (l *Library) nvodPlaylist(ctx context.Context, e *catalogEntry, query string) (*response, error) {
	all, err := l.openVariants(ctx, e)
	if err != nil {
		return nil, err
	}
	q, _ := url.ParseQuery(query) // what cannot be read was not meant for this
	seconds, err := strconv.ParseFloat(q.Get("t"), 64)
	if q.Get("t") != "" && (err != nil || !(seconds >= 0 && seconds < 1e6)) {
		return errorResponse(http.StatusBadRequest, "t is a place in the film, in seconds."), nil
	}
	closest := newCarousel(all[0].Asset, e.stagger).pickChannel(l.join, time.Duration(seconds*float64(time.Second)), time.Now())
	a := multivariantPlaylist(all, func(variant int) string { return channelPlaylistName(closest, variant) })
	a.maxAge = 0
	return a, nil
}

// channel is one variant of what a channel shows.
func (l *Library) channelPlaylist(ctx context.Context, e *catalogEntry, channel, variant int) (*response, error) {
	o, _, err := l.open(ctx, e, variant, true)
	if err != nil {
		return nil, err
	}
	c := newCarousel(o.asset, e.stagger)
	if int64(channel) >= c.count {
		return nil, errNoSegment
	}
	a := playlistResponse(playlistType, c.playlist(channel, variant, time.Now()))
	a.maxAge = time.Second
	return a, nil
}

// maxChannelSegments bounds a channel's playlist, for assets whose segments are far shorter than the target duration.
const maxChannelSegments = 4096

// playlist lists what a channel shows soon and has shown a moment ago. Players begin three target durations before the end: that is where
// the channel is.
func (c carousel) playlist(channel, variant int, now time.Time) string {
	last := c.Loop - c.Segments[len(c.Segments)-1].Begins + c.Segments[0].Begins
	target := targetDuration(max(c.MaxSegmentDuration(), last))
	loop, offset := c.position(channel, now)
	start := now.Add(-offset) // of this loop
	n := 0
	stepBack := func() {
		if n--; n < 0 {
			n, loop, start = len(c.Segments)-1, loop-1, start.Add(-c.Loop)
		}
	}
	segmentStart := func() time.Time { return start.Add(c.Segments[n].Begins - c.Segments[0].Begins) }
	duration := func() time.Duration {
		if n == len(c.Segments)-1 {
			return last
		}
		return c.Segments[n].Lasts
	}
	for n < len(c.Segments)-1 && segmentStart().Add(duration()).Before(now) {
		n++
	}
	for range 4 {
		stepBack()
	}
	name := segmentName{variant: variant, version: c.Version, track: asset.AllTracks, number: -1}
	var b strings.Builder
	fmt.Fprintf(&b, "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:%d\n#EXT-X-MEDIA-SEQUENCE:%d\n#EXT-X-MAP:URI=\"%s\"\n",
		int(target/time.Second), loop*int64(len(c.Segments))+int64(n), name)
	for listed := 0; listed < maxChannelSegments && segmentStart().Before(now.Add(3*target)); listed++ {
		name.number, name.loop = n, loop
		fmt.Fprintf(&b, "#EXT-X-PROGRAM-DATE-TIME:%s\n#EXTINF:%.5f,\n%s\n", segmentStart().UTC().Format("2006-01-02T15:04:05.000Z"), duration().Seconds(), name)
		if n++; n == len(c.Segments) {
			n, loop, start = 0, loop+1, start.Add(c.Loop)
		}
	}
	return b.String()
}
