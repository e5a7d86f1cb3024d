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
type channelPlayback struct {
	v       *vodSession
	s       *session
	channel vod.Channel
	offset  time.Duration // by how much time stamps are later than those of the channel
	end     *time.Timer   // of the film
}

// stop implements play.
func (x *channelPlayback) stop(bye bool) resumePoint {
	now := time.Now()
	x.end.Stop()
	if bye {
		x.s.sendBye(now)
	}
	x.s.stop(stateEnded)
	x.s.feed.Unsubscribe(x.s)
	x.v.meter.Include(x.s.meter)
	rest := resumePoint{at: x.channel.Offset(now), next: x.s.nextPositions, clock: now.Add(x.offset)}
	if rest.next == nil { // the channel has had nothing for them
		rest.next = x.v.resume.next
	}
	return rest
}

// Stop leaves the ring. Viewers of a film may go on elsewhere, with the numbers that come next.
func (s *session) Stop() {
	if s.feed.Asset != "" {
		s.nextPositions = s.Positions()
	}
	s.Reader.Stop()
}

// playChannel has the viewer join the channel that is closest to a place. They are where that is at once: a player that is
// given the past first takes its clock for wrong.
func (v *vodSession) playChannel(ctx context.Context, c *rtsp.Conn, to time.Duration, begin playResponder) error {
	on := v.stream.Join(to, time.Now())
	channel, err := v.stream.s.cfg.Feeds.Open(ctx, live.Key{Path: on.Path()})
	if err != nil {
		return err
	}
	f := v.stream.s.streams.Of(channel)
	s := v.session(f)
	if err := f.Subscribe(s); err != nil {
		return err
	}
	x := &channelPlayback{v: v, s: s, channel: on}
	v.set(x, stateReady) // the channel counts them from here on
	o := waitForStart(ctx, f, v.stream.ChannelStartTimeout())
	if o == nil { // its last key frame is too long ago
		f.Unsubscribe(s)
		v.set(nil, stateReady)
		return v.playOnDemand(ctx, c, on.Offset(time.Now()), false, begin)
	}
	now := time.Now()
	began := wallTime(f, o.Tracks[0].Timestamp)
	position := min(on.Offset(began), v.stream.Lasts)
	if v.resume.next != nil {
		o.ContinueFrom(v.resume.next)
	}
	x.offset = wallTime(f, o.Tracks[0].Timestamp).Sub(began)
	x.end = time.AfterFunc(v.stream.Lasts-on.Offset(now)-loopMargin, func() { v.finish(x) })
	s.markPlayStart(now)
	response, out := begin(x, position, startsOf(o)), c.Out.(*conn)
	if !v.udp {
		out.startPlay(response, s, o)
		return nil
	}
	out.Write(response)           //nolint:errcheck // its reader finds out
	proxy.Sleep(ctx, seekDelay/4) // by so much the first picture is late
	s.start(o)
	return nil
}

// session is the viewer as one of a channel's.
func (v *vodSession) session(f *liveStream) *session {
	s := newSession(f, v.conn, v.control, v.ticket)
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
const loopMargin = 20 * time.Millisecond

const (
	// freshly is how old the newest picture is then: by so much the player's clock is wrong.
	maxFrameAge = 20 * time.Millisecond
)

// opened waits until a channel, which may have begun just now, has a key frame and all tracks, and a picture has come. It
// returns nil if there is no key frame for long.
func waitForStart(ctx context.Context, f *liveStream, long time.Duration) *flow.StartPoint {
	ctx, cancel := context.WithTimeout(ctx, long)
	defer cancel()
	more := make(flushSignal, 1)
	defer f.Flow.Join(more)()
	for {
		now := time.Now()
		o := f.Flow.FindStart(flow.StartInstant, now)
		lacks := slices.ContainsFunc(o.Tracks, func(t flow.TrackStart) bool { return !t.Known })
		if !lacks && (f.SDP.Media[0].Type != "video" || now.Sub(wallTime(f, o.Newest)) < maxFrameAge) {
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
func wallTime(f *liveStream, stamp uint32) time.Time {
	return playout.TimeOfTimestamp(stamp, f.SDP.Media[0].ClockRate, time.Now())
}

// news is told when a flow has something new.
type flushSignal chan struct{}

// Flush implements flow.Receiver.
func (n flushSignal) Flush(flow.Batch) (left bool) {
	select {
	case n <- struct{}{}:
	default:
	}
	return false
}
