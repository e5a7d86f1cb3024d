package rtsp

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/rtsp"
	"weir/splitter/flow"
	"weir/splitter/internal/vod/playout"
)

// An ownPlay is a film that one viewer has alone: a place in packets that all viewers of the film share, and a pace. It is the taker of
// a reel.
type onDemandPlayback struct {
	v          *vodSession
	position   playout.Position // where it begins, and once done is closed, where it has come to
	wallStart  time.Time        // see reel.Began; while it runs, it is written with the viewer's lock
	rtpStart   time.Time        // the same by the time stamps, whose clock stands still while nothing plays
	tracks     []outputTrack
	to         packetSender
	bytes      int       // since the last flush
	lastReport time.Time // when the player was told of the clocks last
	cancel     context.CancelFunc
	done       chan struct{}
}

// An ownTrack is the numbering of one track.
type outputTrack struct {
	isSetUp         bool // it is set up
	ssrc            uint32
	rate            int
	next            uint16 // sequence number
	last            uint32 // the newest time stamp
	offset          uint32 // of time stamps to those of the film
	packets, octets uint32 // as reports count
}

// playOwn plays from where a player can begin, or else from the very next packet on.
func (v *vodSession) playOnDemand(ctx context.Context, c *rtsp.Conn, from time.Duration, resumes bool, begin playResponder) (err error) {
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
	c.Out.Write(begin(x, at, starts)) //nolint:errcheck // its reader finds out
	v.conn.spawn(func() { x.run(run) })
	return nil
}

// errNoRoom is for the log: the viewer is told that there is no place left.
var errPlayoutMemory = errors.New("what is played of films takes all of -splitter.title-memory")

// fits is nil if there is room for what the viewer wants to play.
func (v *vodSession) checkBudget(ctx context.Context, at playout.Position) error {
	ok, err := v.stream.HasBudget(ctx, at, v.resume.next == nil)
	if err == nil && !ok {
		err = &proxy.Refusal{Reason: proxy.Full, RetryAfter: 10 * time.Second, Err: errPlayoutMemory}
	}
	return err
}

// answerFirst is how long a player over UDP has for the answer to a seek before packets come. When GStreamer has read it, it forgets what
// it knows of their times, and would take the next picture for late. After a pause it does not, and its clock runs already.
const seekDelay = 40 * time.Millisecond

// afterLast is by how much the first time stamp after a seek is later than any from before.
const seekGap = 40 * time.Millisecond

// clock is what time stamps say of a moment. It stands still while nothing plays, as the player's own does: GStreamer takes a jump of less
// than a second for a slow network, and shows all that follows too late.
func (x *onDemandPlayback) clock(now time.Time) time.Time {
	return x.rtpStart.Add(now.Sub(x.wallStart))
}

// number has all tracks go on with the numbers that come next. It returns those of now, which is what the clock says.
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
		x.v.stream.s.cfg.Log.Debug("a film has broken off", zap.String("path", x.v.stream.Path()), zap.Error(err))
	}
	x.v.finish(x)
}

func (x *onDemandPlayback) play(ctx context.Context) error {
	defer close(x.done)
	err := x.to.waitWritable(ctx) // or the answers to somebody who seeks all the time would pile up with what follows them
	x.report(false)
	for again := err == nil; again; again = x.waitForOrigin(ctx, err) {
		x.position, err = x.v.stream.Run(ctx, x.position, x.wallStart, x)
	}
	return err
}

// retryEvery is how often an origin is asked again that has failed.
const retryInterval = time.Second

// outlasts waits for an origin that has failed, as long as viewers outlive their source. The film stands still meanwhile: if it went on,
// the player would get all that it has missed at once.
func (x *onDemandPlayback) waitForOrigin(ctx context.Context, err error) bool {
	stopped := time.Now()
	defer func() {
		x.v.mu.Lock()
		defer x.v.mu.Unlock()
		x.wallStart = x.wallStart.Add(time.Since(stopped))
	}()
	for refused := (*proxy.Refusal)(nil); errors.As(err, &refused) && time.Since(stopped) < x.v.stream.s.cfg.Wait; {
		if err = x.v.stream.Load(ctx, x.position); err == nil {
			return true
		}
		if !proxy.Sleep(ctx, retryInterval) {
			return false
		}
	}
	return false
}

// stop implements play.
func (x *onDemandPlayback) stop(bye bool) resumePoint {
	x.cancel()
	<-x.done
	if bye {
		x.report(true)
	}
	x.to.send() //nolint:errcheck // who does not take it has gone
	now := time.Now()
	rest := resumePoint{at: x.v.stream.Offset(x.wallStart, now), hasPosition: true, position: x.position, clock: x.clock(now)}
	for _, t := range x.tracks {
		rest.next = append(rest.next, flow.NextPosition(t.next-1, t.last, t.rate))
	}
	return rest
}

// Packet implements reel.Taker.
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

// reportEvery is how often players are told of the clocks, as those of live streams are.
const senderReportInterval = 4500 * time.Millisecond

// Flush implements reel.Taker.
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

// report tells of the clocks, and if so, that nothing comes any more.
func (x *onDemandPlayback) report(bye bool) {
	x.lastReport = time.Now()
	at := x.clock(x.lastReport)
	for i := range x.tracks {
		t := &x.tracks[i]
		if !t.isSetUp {
			continue
		}
		b := rtp.SenderReport{SSRC: t.ssrc, Time: at, RTP: playout.TimestampAt(at, t.rate), Packets: t.packets, Octets: t.octets}.Append(nil, x.v.cname)
		if bye {
			b = rtp.AppendBye(b, t.ssrc)
		}
		x.to.report(i, b)
	}
}
