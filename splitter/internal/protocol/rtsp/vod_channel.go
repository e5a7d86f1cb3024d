package rtsp

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/rtsp"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/vod/playout"
)

// A channelPlay is a viewer's on a channel of a film.
type channelPlay struct {
	v     *filmViewer
	s     *session
	on    vod.Channel
	later time.Duration // by how much time stamps are later than those of the channel
	end   *time.Timer   // of the film
}

// stop implements play.
func (x *channelPlay) stop(bye bool) resumePoint {
	now := time.Now()
	x.end.Stop()
	if bye {
		x.s.goodbye(now)
	}
	x.s.rest(stateEnded)
	x.s.feed.Unsubscribe(x.s)
	x.v.meter.Include(x.s.meter)
	rest := resumePoint{at: x.on.Offset(now), numbers: x.s.after, clock: now.Add(x.later)}
	if rest.numbers == nil { // the channel has had nothing for them
		rest.numbers = x.v.rest.numbers
	}
	return rest
}

// Stop leaves the ring. Viewers of a film may go on elsewhere, with the numbers that come next.
func (s *session) Stop() {
	if s.feed.Asset != "" {
		s.after = s.Positions()
	}
	s.Reader.Stop()
}

// playChannel has the viewer join the channel that is closest to a place. They are where that is at once: a player that is
// given the past first takes its clock for wrong.
func (v *filmViewer) playChannel(ctx context.Context, c *rtsp.Conn, to time.Duration, begin beginning) error {
	on := v.film.Join(to, time.Now())
	channel, err := v.film.s.opt.Feeds.Open(ctx, live.Key{Path: on.Path()})
	if err != nil {
		return err
	}
	f := v.film.s.streams.Of(channel)
	s := v.session(f)
	if err := f.Subscribe(s); err != nil {
		return err
	}
	x := &channelPlay{v: v, s: s, on: on}
	v.set(x, stateReady) // the channel counts them from here on
	o := opened(ctx, f, v.film.ChannelStartTimeout())
	if o == nil { // its last key frame is too long ago
		f.Unsubscribe(s)
		v.set(nil, stateReady)
		return v.playOwn(ctx, c, on.Offset(time.Now()), false, begin)
	}
	now := time.Now()
	began := momentOf(f, o.Tracks[0].Timestamp)
	place := min(on.Offset(began), v.film.Lasts)
	if v.rest.numbers != nil {
		o.ContinueFrom(v.rest.numbers)
	}
	x.later = momentOf(f, o.Tracks[0].Timestamp).Sub(began)
	x.end = time.AfterFunc(v.film.Lasts-on.Offset(now)-beforeNext, func() { v.over(x) })
	s.listens(now)
	answer, out := begin(x, place, startsOf(o)), c.Out.(*conn)
	if !v.udp {
		out.begin(answer, s, o)
		return nil
	}
	out.Write(answer)               //nolint:errcheck // its reader finds out
	proxy.Sleep(ctx, answerFirst/4) // by so much the first picture is late
	s.begin(o)
	return nil
}

// session is the viewer as one of a channel's.
func (v *filmViewer) session(f *feed) *session {
	s := newSession(f, v.conn, v.of, v.ticket)
	s.meter.Since = v.meter.Since
	if v.udp {
		s.udp = newUDPTarget(len(s.channels))
	}
	for _, t := range v.tracks {
		if v.udp {
			s.udp.setUp(t.Number, t.RTP, t.RTCP)
		}
		s.setUp(t.Number, t.Channel)
	}
	return s
}

// beforeNext is how long before a channel begins anew viewers have had the last picture.
const beforeNext = 20 * time.Millisecond

const (
	// freshly is how old the newest picture is then: by so much the player's clock is wrong.
	freshly = 20 * time.Millisecond
)

// opened waits until a channel, which may have begun just now, has a key frame and all tracks, and a picture has come. It
// returns nil if there is no key frame for long.
func opened(ctx context.Context, f *feed, long time.Duration) *flow.StartPoint {
	ctx, cancel := context.WithTimeout(ctx, long)
	defer cancel()
	more := make(news, 1)
	defer f.Flow.Join(more)()
	for {
		now := time.Now()
		o := f.Flow.FindStart(flow.StartInstant, now)
		lacks := slices.ContainsFunc(o.Tracks, func(t flow.TrackStart) bool { return !t.Known })
		if !lacks && (f.SDP.Media[0].Type != "video" || now.Sub(momentOf(f, o.Newest)) < freshly) {
			return o
		}
		select {
		case <-more:
		case <-ctx.Done():
			if o.Tracks[0].Known {
				return o
			}
			return nil
		}
	}
}

// momentOf is what a time stamp of the first track of a channel means.
func momentOf(f *feed, stamp uint32) time.Time {
	return playout.TimeOfTimestamp(stamp, f.SDP.Media[0].ClockRate, time.Now())
}

// news is told when a flow has something new.
type news chan struct{}

// Flush implements flow.Receiver.
func (n news) Flush(flow.Batch) (left bool) {
	select {
	case n <- struct{}{}:
	default:
	}
	return false
}
