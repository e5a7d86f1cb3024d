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
type ownPlay struct {
	v       *filmViewer
	spot    playout.Position // where it begins, and once done is closed, where it has come to
	began   time.Time        // see reel.Began; while it runs, it is written with the viewer's lock
	stamped time.Time        // the same by the time stamps, whose clock stands still while nothing plays
	tracks  []ownTrack
	to      sender
	bytes   int       // since the last flush
	reports time.Time // when the player was told of the clocks last
	cancel  context.CancelFunc
	done    chan struct{}
}

// An ownTrack is the numbering of one track.
type ownTrack struct {
	on              bool // it is set up
	ssrc            uint32
	rate            int
	next            uint16 // sequence number
	last            uint32 // the newest time stamp
	offset          uint32 // of time stamps to those of the film
	packets, octets uint32 // as reports count
}

// playOwn plays from where a player can begin, or else from the very next packet on.
func (v *filmViewer) playOwn(ctx context.Context, c *rtsp.Conn, from time.Duration, resumes bool, begin beginning) (err error) {
	x := &ownPlay{v: v, spot: v.rest.spot, done: make(chan struct{})}
	at := from
	switch {
	case !resumes:
		x.spot, at, err = v.film.Seek(ctx, from)
	case !v.rest.known:
		x.spot, err = v.film.Find(ctx, from)
	}
	if err == nil {
		err = v.fits(ctx, x.spot)
	}
	if err != nil {
		return proxy.Refused(err)
	}
	now := time.Now()
	if v.udp && !resumes {
		now = now.Add(answerFirst)
	}
	clock := now
	switch {
	case v.rest.numbers == nil:
	case resumes:
		clock = v.rest.clock
	default:
		clock = v.rest.clock.Add(afterLast)
	}
	x.began, x.stamped = v.film.StartTime(now, at), v.film.StartTime(clock, at)
	starts := x.number(clock)
	x.to = v.newSender()
	run, cancel := context.WithCancel(context.Background())
	x.cancel = cancel
	c.Out.Write(begin(x, at, starts)) //nolint:errcheck // its reader finds out
	v.conn.spawn(func() { x.run(run) })
	return nil
}

// errNoRoom is for the log: the viewer is told that there is no place left.
var errNoRoom = errors.New("what is played of films takes all of -splitter.title-memory")

// fits is nil if there is room for what the viewer wants to play.
func (v *filmViewer) fits(ctx context.Context, at playout.Position) error {
	ok, err := v.film.HasBudget(ctx, at, v.rest.numbers == nil)
	if err == nil && !ok {
		err = &proxy.Refusal{Reason: proxy.Full, RetryAfter: 10 * time.Second, Err: errNoRoom}
	}
	return err
}

// answerFirst is how long a player over UDP has for the answer to a seek before packets come. When GStreamer has read it, it forgets what
// it knows of their times, and would take the next picture for late. After a pause it does not, and its clock runs already.
const answerFirst = 40 * time.Millisecond

// afterLast is by how much the first time stamp after a seek is later than any from before.
const afterLast = 40 * time.Millisecond

// clock is what time stamps say of a moment. It stands still while nothing plays, as the player's own does: GStreamer takes a jump of less
// than a second for a slow network, and shows all that follows too late.
func (x *ownPlay) clock(now time.Time) time.Time { return x.stamped.Add(now.Sub(x.began)) }

// number has all tracks go on with the numbers that come next. It returns those of now, which is what the clock says.
func (x *ownPlay) number(clock time.Time) []rtsp.TrackStart {
	v, media := x.v, x.v.film.Media()
	x.tracks = make([]ownTrack, len(media))
	for i, m := range media {
		t := &x.tracks[i]
		*t = ownTrack{ssrc: v.film.SSRC(i), rate: m.ClockRate, next: uint16(rand.Uint32())}
		if v.rest.numbers != nil {
			t.next = v.rest.numbers[i].Seq
		}
	}
	for _, t := range v.tracks {
		x.tracks[t.Number].on = true
	}
	starts := make([]rtsp.TrackStart, len(x.tracks))
	for i := range x.tracks {
		t := &x.tracks[i]
		t.offset, t.last = playout.TimestampAt(x.stamped, t.rate), playout.TimestampAt(clock, t.rate)
		starts[i] = rtsp.TrackStart{Known: true, Seq: t.next, Timestamp: t.last}
	}
	return starts
}

func (x *ownPlay) run(ctx context.Context) {
	err := x.play(ctx)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		x.v.film.s.opt.Log.Debug("a film has broken off", zap.String("path", x.v.film.Path()), zap.Error(err))
	}
	x.v.over(x)
}

func (x *ownPlay) play(ctx context.Context) error {
	defer close(x.done)
	err := x.to.taken(ctx) // or the answers to somebody who seeks all the time would pile up with what follows them
	x.report(false)
	for again := err == nil; again; again = x.outlasts(ctx, err) {
		x.spot, err = x.v.film.Run(ctx, x.spot, x.began, x)
	}
	return err
}

// retryEvery is how often an origin is asked again that has failed.
const retryEvery = time.Second

// outlasts waits for an origin that has failed, as long as viewers outlive their source. The film stands still meanwhile: if it went on,
// the player would get all that it has missed at once.
func (x *ownPlay) outlasts(ctx context.Context, err error) bool {
	stopped := time.Now()
	defer func() {
		x.v.mu.Lock()
		defer x.v.mu.Unlock()
		x.began = x.began.Add(time.Since(stopped))
	}()
	for refused := (*proxy.Refusal)(nil); errors.As(err, &refused) && time.Since(stopped) < x.v.film.s.opt.Wait; {
		if err = x.v.film.Load(ctx, x.spot); err == nil {
			return true
		}
		if !proxy.Sleep(ctx, retryEvery) {
			return false
		}
	}
	return false
}

// stop implements play.
func (x *ownPlay) stop(bye bool) resumePoint {
	x.cancel()
	<-x.done
	if bye {
		x.report(true)
	}
	x.to.send() //nolint:errcheck // who does not take it has gone
	now := time.Now()
	rest := resumePoint{at: x.v.film.Offset(x.began, now), known: true, spot: x.spot, clock: x.clock(now)}
	for _, t := range x.tracks {
		rest.numbers = append(rest.numbers, flow.NextPosition(t.next-1, t.last, t.rate))
	}
	return rest
}

// Packet implements reel.Taker.
func (x *ownPlay) Packet(track int, pkt []byte) {
	t := &x.tracks[track]
	if !t.on {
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
const reportEvery = 4500 * time.Millisecond

// Flush implements reel.Taker.
func (x *ownPlay) Flush(ctx context.Context) error {
	if time.Since(x.reports) > reportEvery {
		x.report(false)
	}
	x.v.meter.Sent(x.bytes)
	x.bytes = 0
	if err := x.to.send(); err != nil {
		return err
	}
	return x.to.taken(ctx)
}

// report tells of the clocks, and if so, that nothing comes any more.
func (x *ownPlay) report(bye bool) {
	x.reports = time.Now()
	at := x.clock(x.reports)
	for i := range x.tracks {
		t := &x.tracks[i]
		if !t.on {
			continue
		}
		b := rtp.SenderReport{SSRC: t.ssrc, Time: at, RTP: playout.TimestampAt(at, t.rate), Packets: t.packets, Octets: t.octets}.Append(nil, x.v.cname)
		if bye {
			b = rtp.AppendBye(b, t.ssrc)
		}
		x.to.report(i, b)
	}
}
