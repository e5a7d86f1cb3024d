package rtsp

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/vod/playout"
)

// An onDemandPlayback plays a VOD asset to one viewer. All viewers of the asset share its RTP packets, but each
// playback has its own position and pace.
type onDemandPlayback struct {
	v          *vodSession
	position   playout.Position // the start, and once done is closed, the position reached
	wallStart  time.Time        // wall-clock time of the asset's start; written under vodSession.mu while playing
	rtpStart   time.Time        // the same on the RTP clock, which stands still during a pause
	tracks     []outputTrack
	to         packetSender
	bytes      int       // since the last Flush
	lastReport time.Time // when the last sender report was sent
	cancel     context.CancelFunc
	done       chan struct{}
}

// An outputTrack holds the RTP state of one track of an on-demand playback.
type outputTrack struct {
	isSetUp         bool
	ssrc            uint32
	rate            int
	next            uint16 // sequence number
	last            uint32 // the highest timestamp so far
	offset          uint32 // added to the asset's timestamps
	packets, octets uint32 // for sender reports
}

// playOnDemand starts a playback at the last keyframe at or before the position from. If resumes is set, it continues
// with the packet after the pause instead.
func (v *vodSession) playOnDemand(
	ctx context.Context, c *rtsp.Conn, from time.Duration, resumes bool, begin beginPlayFunc,
) (err error) {
	x := &onDemandPlayback{v: v, position: v.resume.position, done: make(chan struct{})}
	at := from
	switch {
	case !resumes:
		x.position, at, err = v.stream.Seek(ctx, from)
	case !v.resume.hasPosition:
		x.position, err = v.stream.Find(ctx, from)
	}
	if err == nil {
		err = v.checkBudget(ctx, x.position)
	}
	if err != nil {
		return proxy.Refused(err)
	}
	now := time.Now()
	if v.udp && !resumes {
		now = now.Add(seekDelay)
	}
	clock := now
	switch {
	case v.resume.next == nil:
	case resumes:
		clock = v.resume.clock
	default:
		clock = v.resume.clock.Add(seekGap)
	}
	x.wallStart, x.rtpStart = v.stream.StartTime(now, at), v.stream.StartTime(clock, at)
	starts := x.initTracks(clock)
	x.to = v.newSender()
	run, cancel := context.WithCancel(context.Background())
	x.cancel = cancel
	c.Out.Write(begin(x, at, starts)) //nolint:errcheck // the connection's reader detects the error
	v.conn.spawn(func() { x.run(run) })
	return nil
}

// errPlayoutMemory is logged when a viewer is refused for lack of memory.
var errPlayoutMemory = errors.New("VOD playback over RTSP has used up -vod.memory")

// checkBudget returns a refusal if playing the asset from the position at would exceed the memory limit of VOD
// playback.
func (v *vodSession) checkBudget(ctx context.Context, at playout.Position) error {
	ok, err := v.stream.HasBudget(ctx, at, v.resume.next == nil)
	if err == nil && !ok {
		err = &proxy.Refusal{Reason: proxy.Full, RetryAfter: 10 * time.Second, Err: errPlayoutMemory}
	}
	return err
}

// seekDelay separates the response to a seek from the first UDP packet. GStreamer resets its timing when it reads the
// response, and would treat an earlier frame as late. It does not do that after a pause, when its clock is already
// running.
const seekDelay = 40 * time.Millisecond

// seekGap is how much the first timestamp after a seek exceeds the last one before it.
const seekGap = 40 * time.Millisecond

// clock converts wall-clock time to the time on which RTP timestamps are based. That time stops during a pause, as the
// player's clock does. If it kept running, GStreamer would mistake a jump of less than a second for network delay, and
// play everything after it late.
func (x *onDemandPlayback) clock(now time.Time) time.Time {
	return x.rtpStart.Add(now.Sub(x.wallStart))
}

// initTracks continues the sequence numbers of the previous playback, and returns the values for RTP-Info at the given
// RTP clock time.
func (x *onDemandPlayback) initTracks(clock time.Time) []rtsp.TrackStart {
	v, media := x.v, x.v.stream.Media()
	x.tracks = make([]outputTrack, len(media))
	for i, m := range media {
		t := &x.tracks[i]
		*t = outputTrack{ssrc: v.stream.SSRC(i), rate: m.ClockRate, next: uint16(rand.Uint32())}
		if v.resume.next != nil {
			t.next = v.resume.next[i].Seq
		}
	}
	for _, t := range v.tracks {
		x.tracks[t.Number].isSetUp = true
	}
	starts := make([]rtsp.TrackStart, len(x.tracks))
	for i := range x.tracks {
		t := &x.tracks[i]
		t.offset, t.last = playout.TimestampAt(x.rtpStart, t.rate), playout.TimestampAt(clock, t.rate)
		starts[i] = rtsp.TrackStart{Known: true, Seq: t.next, Timestamp: t.last}
	}
	return starts
}

func (x *onDemandPlayback) run(ctx context.Context) {
	err := x.play(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		x.v.stream.s.cfg.Log.Debug("VOD playback failed", zap.String("path", x.v.stream.Path()), zap.Error(err))
	}
	x.v.finish(x)
}

func (x *onDemandPlayback) play(ctx context.Context) error {
	defer close(x.done)
	err := x.to.waitWritable(ctx) // otherwise a client that keeps seeking piles up responses and media
	x.report(false)
	for again := err == nil; again; again = x.waitForOrigin(ctx, err) {
		x.position, err = x.v.stream.Run(ctx, x.position, x.wallStart, x)
	}
	return err
}

// retryInterval is the delay between requests to a failed origin.
const retryInterval = time.Second

// waitForOrigin retries a failed origin for Config.ReconnectTimeout, and reports whether it has recovered. Playback is
// suspended meanwhile; otherwise the player would get everything that it missed in one burst.
func (x *onDemandPlayback) waitForOrigin(ctx context.Context, err error) bool {
	stopped := time.Now()
	defer func() {
		x.v.mu.Lock()
		defer x.v.mu.Unlock()
		x.wallStart = x.wallStart.Add(time.Since(stopped))
	}()
	for refused := (*proxy.Refusal)(nil); errors.As(err, &refused) &&
		time.Since(stopped) < x.v.stream.s.cfg.ReconnectTimeout; {
		if err = x.v.stream.Load(ctx, x.position); err == nil {
			return true
		}
		if !proxy.Sleep(ctx, retryInterval) {
			return false
		}
	}
	return false
}

// stop implements playback.
func (x *onDemandPlayback) stop(bye bool) resumePoint {
	x.cancel()
	<-x.done
	if bye {
		x.report(true)
	}
	x.to.send() //nolint:errcheck // the viewer may have left
	now := time.Now()
	rest := resumePoint{
		at: x.v.stream.Offset(x.wallStart, now), hasPosition: true, position: x.position, clock: x.clock(now),
	}
	for _, t := range x.tracks {
		rest.next = append(rest.next, flow.NextPosition(t.next-1, t.last, t.rate))
	}
	return rest
}

// Packet implements playout.PacketSink.
func (x *onDemandPlayback) Packet(track int, pkt []byte) {
	t := &x.tracks[track]
	if !t.isSetUp {
		return
	}
	own := x.to.packet(track, pkt)
	ts := rtp.Timestamp(pkt) + t.offset
	binary.BigEndian.PutUint16(own[2:], t.next)
	binary.BigEndian.PutUint32(own[4:], ts)
	binary.BigEndian.PutUint32(own[8:], t.ssrc)
	t.next++
	if int32(ts-t.last) > 0 {
		t.last = ts
	}
	t.packets++
	t.octets += uint32(len(pkt) - rtp.HeaderLen)
	x.bytes += len(pkt)
}

// senderReportInterval is the time between RTCP sender reports. Live streams use the same interval.
const senderReportInterval = 4500 * time.Millisecond

// Flush implements playout.PacketSink.
func (x *onDemandPlayback) Flush(ctx context.Context) error {
	if time.Since(x.lastReport) > senderReportInterval {
		x.report(false)
	}
	x.v.meter.Sent(x.bytes)
	x.bytes = 0
	if err := x.to.send(); err != nil {
		return err
	}
	return x.to.waitWritable(ctx)
}

// report sends a sender report on each track, optionally followed by a BYE.
func (x *onDemandPlayback) report(bye bool) {
	x.lastReport = time.Now()
	at := x.clock(x.lastReport)
	for i := range x.tracks {
		t := &x.tracks[i]
		if !t.isSetUp {
			continue
		}
		b := rtp.SenderReport{SSRC: t.ssrc, Time: at, RTP: playout.TimestampAt(at, t.rate), Packets: t.packets,
			Octets: t.octets}.Append(nil, x.v.cname)
		if bye {
			b = rtp.AppendBye(b, t.ssrc)
		}
		x.to.report(i, b)
	}
}
