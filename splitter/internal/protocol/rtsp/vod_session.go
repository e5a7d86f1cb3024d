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
type vodSession struct {
	stream  *vodStream
	control *rtsp.Session
	conn    *conn // that made it
	ticket  proxy.Ticket
	meter   *live.Meter
	udp     bool
	tracks  []rtsp.Track // that are set up
	cname   string       // of all tracks

	controlMu sync.Mutex  // held while something begins or ends
	resume    resumePoint // guarded by acting

	mu        sync.Mutex // after acting
	current   playback   // what plays; nil: nothing
	state     sessionState
	isCounted bool          // it is included in PathCounters.VODViewers
	pausedAt  time.Duration // where, while nothing plays
}

// A play is one time of playing.
type playback interface {
	// stop ends it, with a goodbye if there is to be one, and returns where the viewer goes on.
	stop(bye bool) resumePoint
}

// A resumePoint is where a viewer has stopped. The zero one is before the beginning.
type resumePoint struct {
	at          time.Duration      // in the film
	hasPosition bool               // spot is
	position    playout.Position   // the next packet
	next        []flow.RTPPosition // nil: nothing was sent yet
	clock       time.Time          // of the time stamps
}

// setUp adds a track. With the first one the viewer gets a place at the gate.
func (f *vodStream) setUp(ctx context.Context, of *rtsp.Session, t rtsp.Track) error {
	v, ok := of.Player.(*vodSession)
	if !ok {
		ticket, err := f.s.cfg.Gate.Admit(ctx, of.Viewer())
		if err != nil {
			return err
		}
		if err := ticket.Declare(proxy.BitRate(f.Session.BitRate())); err != nil {
			ticket.Close()
			return err
		}
		v = &vodSession{stream: f, control: of, conn: of.Conn().Out.(*conn), ticket: ticket, meter: f.counters.NewMeter(ticket), udp: t.RTP != nil, cname: rand.Text()}
		v.set(nil, stateReady)
		of.Player = v
		f.s.vodSessions.add(v)
	}
	v.tracks = append(v.tracks, t)
	return nil
}

// Play implements rtsp.Player.
func (v *vodSession) Play(ctx context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte) error {
	from, err := rtsp.PlayPosition(req, v.stream.Lasts)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.stop(stateReady, false)
	resumes := from == rtsp.ResumePosition && v.resume.at > 0
	if from == rtsp.ResumePosition {
		from = v.resume.at
	}
	begin := func(x playback, position time.Duration, at []rtsp.TrackStart) []byte {
		v.set(x, statePlaying)
		return ok(rtsp.NPTRange{From: position, To: v.stream.Lasts}, at)
	}
	if v.stream.Near && !(resumes && v.ignoresRange()) {
		err = v.playChannel(ctx, c, from, begin)
	} else {
		err = v.playOnDemand(ctx, c, from, resumes, begin)
	}
	if err != nil {
		v.control.MarkStopped()
	}
	return err
}

// A beginning notes what plays, and returns the answer to PLAY.
type playResponder func(x playback, position time.Duration, at []rtsp.TrackStart) []byte

// keepsTime reports whether the player takes it for granted that a film goes on where it was paused, whatever the answer says.
func (v *vodSession) ignoresRange() bool {
	return strings.HasPrefix(v.conn.Viewer.UserAgent, "GStreamer")
}

// Pause implements rtsp.Player.
func (v *vodSession) Pause() { v.halt(statePaused, false) }

// End implements rtsp.Player.
func (v *vodSession) End(reason string) {
	v.halt(stateEnded, false)
	v.stream.s.vodSessions.remove(v)
	v.ticket.Close()
	if e := v.stream.s.cfg.Log.Check(zap.DebugLevel, "viewer left"); e != nil {
		e.Write(zap.Stringer("viewer", v.conn.RemoteAddr()), zap.String("path", v.stream.Path()), zap.Uint64("bytes", v.meter.Bytes()),
			zap.Duration("duration", time.Since(v.meter.Since)), zap.String("reason", reason))
	}
}

// Heard implements rtsp.Player.
func (v *vodSession) Heard(pkt []byte) bool {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if on, ok := x.(*channelPlayback); ok {
		return on.s.Heard(pkt)
	}
	return rtp.IsRTCP(pkt)
}

func (v *vodSession) halt(state sessionState, bye bool) {
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.stop(state, bye)
}

// stop ends what plays; acting is held.
func (v *vodSession) stop(state sessionState, bye bool) {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if x != nil {
		v.resume = x.stop(bye)
	}
	v.set(nil, state)
}

// set notes what plays; acting is held.
func (v *vodSession) set(x playback, state sessionState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.current, v.state, v.pausedAt = x, state, v.resume.at
	_, onChannel := x.(*channelPlayback) // the channel's feed counts it then
	switch counts := !onChannel && state != stateEnded; {
	case counts && !v.isCounted:
		v.stream.counters.VODViewers.Add(1)
	case !counts && v.isCounted:
		v.stream.counters.VODViewers.Add(-1)
	default:
		return
	}
	v.isCounted = !v.isCounted
}

// over ends a play that has come to the end of the film. The next PLAY begins anew.
func (v *vodSession) finish(x playback) {
	defer proxy.Recover(v.stream.s.cfg.Log, proxy.ScopeVOD, v.conn.fail)
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.mu.Lock()
	plays := v.current == x
	v.mu.Unlock()
	if !plays {
		return
	}
	v.control.MarkStopped() // a player who hears the goodbye may begin anew
	v.stop(stateReady, true)
	v.resume = resumePoint{next: v.resume.next, clock: v.resume.clock}
}

func (v *vodSession) isOnChannel() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, on := v.current.(*channelPlayback)
	return on
}

func (v *vodSession) status() live.ViewerStatus {
	v.mu.Lock()
	defer v.mu.Unlock()
	st := v.meter.Status("tcp", v.conn.RemoteAddr().String(), v.conn.Viewer.UserAgent)
	st.State = string(v.state)
	if v.udp {
		st.Transport = "udp"
	}
	at := v.pausedAt
	if x, ok := v.current.(*onDemandPlayback); ok {
		at = v.stream.Offset(x.wallStart, time.Now())
	}
	st.PositionS = new(live.Seconds(at))
	return st
}

// letFilmsGo is letGo for those who watch films.
func sendVODByes(viewers []*vodSession) {
	for _, v := range viewers {
		v.halt(stateEnded, true)
	}
	waitDrained(context.Background(), byeTimeout, viewers, (*vodSession).isDrained)
}

// told reports whether the goodbye is on its way, or never will be.
func (v *vodSession) isDrained() bool { return v.udp || v.conn.isDrained() }

func (v *vodSession) usesUDP() bool { return v.udp }
