package rtsp

import (
	"context"
	"slices"
	"time"

	"weir/proxy"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/vod"
	"weir/splitter/internal/vod/playout"
)

// A nearVODPlayback is a viewer's playback on a near-VOD channel.
type nearVODPlayback struct {
	v       *vodSession
	s       *liveSession
	channel vod.Channel
	offset  time.Duration // of the viewer's timestamps from the channel's
	end     *time.Timer   // fires at the end of the asset
}

// stop implements playback.
func (x *nearVODPlayback) stop(bye bool) resumePoint {
	now := time.Now()
	x.end.Stop()
	if bye {
		x.s.sendBye(now)
	}
	x.s.stop(stateEnded)
	x.s.feed.Unsubscribe(x.s)
	x.v.meter.Include(x.s.meter)
	rest := resumePoint{at: x.channel.Offset(now), next: x.s.nextPositions, clock: now.Add(x.offset)}
	if rest.next == nil { // the channel has sent the viewer nothing
		rest.next = x.v.resume.next
	}
	return rest
}

// Stop stops reading the feed's packets. On a near-VOD channel it first saves the RTP positions, so that the viewer can
// continue on another channel.
func (s *liveSession) Stop() {
	if s.feed.Asset != "" {
		s.nextPositions = s.Positions()
	}
	s.Reader.Stop()
}

// playChannel joins the channel that is closest to a position. The viewer starts at the channel's live edge, because a
// player that first gets older frames sets its clock wrong.
func (v *vodSession) playChannel(ctx context.Context, c *rtsp.Conn, to time.Duration, begin beginPlayFunc) error {
	on := v.stream.Join(to, time.Now())
	channel, err := v.stream.s.cfg.Feeds.Open(ctx, live.StreamKey{Path: on.Path()})
	if err != nil {
		return err
	}
	f := v.stream.s.streams.Of(channel)
	s := v.session(f)
	if err := f.Subscribe(s); err != nil {
		return err
	}
	x := &nearVODPlayback{v: v, s: s, channel: on}
	v.set(x, stateReady) // the channel's feed counts the viewer from here on
	o := waitForStart(ctx, f, v.stream.ChannelStartTimeout())
	if o == nil { // the channel has no recent keyframe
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
	response, out := begin(x, position, startsOf(o)), c.Out.(*connWriter)
	if !v.udp {
		out.startPlay(response, s, o)
		return nil
	}
	out.Write(response)           //nolint:errcheck // the connection's reader detects the error
	proxy.Sleep(ctx, seekDelay/4) // this delays the first frame
	s.start(o)
	return nil
}

// session returns a live session on a channel, with this session's tracks and transport.
func (v *vodSession) session(f *liveStream) *liveSession {
	s := newLiveSession(f, v.conn, v.control, v.ticket)
	s.meter.Since = v.meter.Since
	if v.udp {
		s.udp = newUDPTarget(len(s.channels))
		s.udp.to.From = v.conn.DialedAddr()
	}
	for _, t := range v.tracks {
		if v.udp {
			s.udp.setUp(t.Number, t.RTP, t.RTCP)
		}
		s.setUp(t.Number, t.Channel)
	}
	return s
}

// loopMargin is how early the viewers of a near-VOD channel are stopped, before the channel loops to the asset's start.
const loopMargin = 20 * time.Millisecond

const (
	// maxFrameAge is the maximum age of a channel's newest frame when a viewer joins. The player's clock is off by that
	// age.
	maxFrameAge = 20 * time.Millisecond
)

// waitForStart waits until a channel, which may just have started, has a keyframe, all tracks and a recent frame. It
// returns nil if there is no keyframe within the timeout.
func waitForStart(ctx context.Context, f *liveStream, long time.Duration) *flow.StartPoint {
	ctx, cancel := context.WithTimeout(ctx, long)
	defer cancel()
	more := make(newPacketNotifier, 1)
	defer f.Flow.Join(more)()
	for {
		now := time.Now()
		o := f.Flow.FindStart(flow.StartInstant, now)
		lacks := slices.ContainsFunc(o.Tracks, func(t flow.TrackStart) bool { return !t.Known })
		if !lacks && (f.SDP.Media[0].Type != "video" || now.Sub(wallTime(f, o.Newest)) < maxFrameAge) {
			return o
		}
		if !proxy.Wait(ctx, more) {
			if o.Tracks[0].Known {
				return o
			}
			return nil
		}
	}
}

// wallTime converts an RTP timestamp of a channel's first track to wall-clock time.
func wallTime(f *liveStream, timestamp uint32) time.Time {
	return playout.TimeOfTimestamp(timestamp, f.SDP.Media[0].ClockRate, time.Now())
}

// A newPacketNotifier is a flow.Receiver that only signals new packets.
type newPacketNotifier chan struct{}

// Flush implements flow.Receiver.
func (n newPacketNotifier) Flush(flow.DatagramBatch) (left bool) {
	proxy.Notify(n)
	return false
}
