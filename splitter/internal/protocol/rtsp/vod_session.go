package rtsp

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/rtp"
	"weir/proxy/rtsp"
	"weir/proxy/wire"
	"weir/splitter/flow"
	"weir/splitter/internal/live"
	"weir/splitter/internal/vod/playout"
)

// A filmViewer is a viewer of a film, who has a place in it. Near on demand they have that on one of the film's channels, which they
// watch as any live stream. Otherwise they have it alone. To the player it is one stream: numbers and time stamps go on.
type filmViewer struct {
	film   *film
	of     *rtsp.Session
	conn   *conn // that made it
	ticket proxy.Ticket
	meter  *live.Meter
	udp    bool
	tracks []rtsp.Track // that are set up
	cname  string       // of all tracks

	acting sync.Mutex  // held while something begins or ends
	rest   resumePoint // guarded by acting

	mu        sync.Mutex // after acting
	current   play       // what plays; nil: nothing
	state     sessionState
	isCounted bool          // it is included in PathCounters.VODViewers
	paused    time.Duration // where, while nothing plays
}

// A play is one time of playing.
type play interface {
	// stop ends it, with a goodbye if there is to be one, and returns where the viewer goes on.
	stop(bye bool) resumePoint
}

// A resumePoint is where a viewer has stopped. The zero one is before the beginning.
type resumePoint struct {
	at      time.Duration      // in the film
	known   bool               // spot is
	spot    playout.Position   // the next packet
	numbers []flow.RTPPosition // nil: nothing was sent yet
	clock   time.Time          // of the time stamps
}

// setUp adds a track. With the first one the viewer gets a place at the gate.
func (f *film) setUp(ctx context.Context, of *rtsp.Session, t rtsp.Track) error {
	v, ok := of.Player.(*filmViewer)
	if !ok {
		ticket, err := f.s.opt.Gate.Admit(ctx, of.Viewer())
		if err != nil {
			return err
		}
		if err := ticket.Declare(proxy.BitRate(f.Session.BitRate())); err != nil {
			ticket.Close()
			return err
		}
		v = &filmViewer{film: f, of: of, conn: of.Conn().Out.(*conn), ticket: ticket, meter: f.counters.NewMeter(ticket), udp: t.RTP != nil, cname: rand.Text()}
		v.set(nil, stateReady)
		of.Player = v
		f.s.films.add(v)
	}
	v.tracks = append(v.tracks, t)
	return nil
}

// Play implements rtsp.Player.
func (v *filmViewer) Play(ctx context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte) error {
	from, err := rtsp.PlayPosition(req, v.film.Lasts)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	v.acting.Lock()
	defer v.acting.Unlock()
	v.stop(stateReady, false)
	resumes := from == rtsp.ResumePosition && v.rest.at > 0
	if from == rtsp.ResumePosition {
		from = v.rest.at
	}
	begin := func(x play, place time.Duration, at []rtsp.TrackStart) []byte {
		v.set(x, statePlaying)
		return ok(rtsp.NPTRange{From: place, To: v.film.Lasts}, at)
	}
	if v.film.Near && !(resumes && v.keepsTime()) {
		err = v.playChannel(ctx, c, from, begin)
	} else {
		err = v.playOwn(ctx, c, from, resumes, begin)
	}
	if err != nil {
		v.of.MarkStopped()
	}
	return err
}

// A beginning notes what plays, and returns the answer to PLAY.
type beginning func(x play, place time.Duration, at []rtsp.TrackStart) []byte

// keepsTime reports whether the player takes it for granted that a film goes on where it was paused, whatever the answer says.
func (v *filmViewer) keepsTime() bool { return strings.HasPrefix(v.conn.Viewer.UserAgent, "GStreamer") }

// Pause implements rtsp.Player.
func (v *filmViewer) Pause() { v.halt(statePaused, false) }

// End implements rtsp.Player.
func (v *filmViewer) End(reason string) {
	v.halt(stateEnded, false)
	v.film.s.films.remove(v)
	v.ticket.Close()
	if e := v.film.s.opt.Log.Check(zap.DebugLevel, "viewer left"); e != nil {
		e.Write(zap.Stringer("viewer", v.conn.RemoteAddr()), zap.String("path", v.film.Path()), zap.Uint64("bytes", v.meter.Bytes()),
			zap.Duration("duration", time.Since(v.meter.Since)), zap.String("reason", reason))
	}
}

// Heard implements rtsp.Player.
func (v *filmViewer) Heard(pkt []byte) bool {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if on, ok := x.(*channelPlay); ok {
		return on.s.Heard(pkt)
	}
	return rtp.IsRTCP(pkt)
}

func (v *filmViewer) halt(state sessionState, bye bool) {
	v.acting.Lock()
	defer v.acting.Unlock()
	v.stop(state, bye)
}

// stop ends what plays; acting is held.
func (v *filmViewer) stop(state sessionState, bye bool) {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if x != nil {
		v.rest = x.stop(bye)
	}
	v.set(nil, state)
}

// set notes what plays; acting is held.
func (v *filmViewer) set(x play, state sessionState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.current, v.state, v.paused = x, state, v.rest.at
	_, onChannel := x.(*channelPlay) // the channel's feed counts it then
	switch counts := !onChannel && state != stateEnded; {
	case counts && !v.isCounted:
		v.film.counters.VODViewers.Add(1)
	case !counts && v.isCounted:
		v.film.counters.VODViewers.Add(-1)
	default:
		return
	}
	v.isCounted = !v.isCounted
}

// over ends a play that has come to the end of the film. The next PLAY begins anew.
func (v *filmViewer) over(x play) {
	defer proxy.Recover(v.film.s.opt.Log, proxy.ScopeVOD, v.conn.fail)
	v.acting.Lock()
	defer v.acting.Unlock()
	v.mu.Lock()
	plays := v.current == x
	v.mu.Unlock()
	if !plays {
		return
	}
	v.of.MarkStopped() // a player who hears the goodbye may begin anew
	v.stop(stateReady, true)
	v.rest = resumePoint{numbers: v.rest.numbers, clock: v.rest.clock}
}

func (v *filmViewer) onChannel() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, on := v.current.(*channelPlay)
	return on
}

func (v *filmViewer) status() live.ViewerStatus {
	v.mu.Lock()
	defer v.mu.Unlock()
	st := v.meter.Status("tcp", v.conn.RemoteAddr().String(), v.conn.Viewer.UserAgent)
	st.State = string(v.state)
	if v.udp {
		st.Transport = "udp"
	}
	at := v.paused
	if x, ok := v.current.(*ownPlay); ok {
		at = v.film.Offset(x.began, time.Now())
	}
	st.PositionS = new(live.Seconds(at))
	return st
}

// letFilmsGo is letGo for those who watch films.
func letFilmsGo(viewers []*filmViewer) {
	for _, v := range viewers {
		v.halt(stateEnded, true)
	}
	byeWait(context.Background(), viewers, (*filmViewer).told)
}

// told reports whether the goodbye is on its way, or never will be.
func (v *filmViewer) told() bool { return v.udp || v.conn.told() }

func (v *filmViewer) byUDP() bool { return v.udp }
