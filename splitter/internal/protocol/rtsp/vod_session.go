package rtsp

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/monitor/outcome"
	"weir/proxy/protocol/rtsp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/vod/playout"
)

// A vodSession is one RTSP viewer of a VOD asset. In near-VOD mode it joins one of the asset's channels, which is a
// live feed; otherwise it has its own playback. The player sees one stream, with continuous sequence numbers and
// timestamps.
type vodSession struct {
	stream  *vodStream
	control *rtsp.Session
	conn    *connWriter // the connection that created it
	ticket  proxy.Ticket
	meter   *live.ViewerTrafficMeter
	udp     bool
	tracks  []rtsp.Track // those that are set up
	cname   string       // RTCP CNAME of all tracks
	isGuest bool         // of a liveSession; see past.go

	// controlMu serializes starting and stopping playback. It is held while a seek waits for the origin, so other
	// sessions must never wait for it.
	controlMu sync.Mutex
	resume    resumePoint // guarded by controlMu

	mu        sync.Mutex  // after controlMu
	current   vodPlayback // nil while stopped
	state     sessionState
	isCounted bool          // it is included in PathCounters.VODViewers
	pausedAt  time.Duration // the position while stopped
}

// A vodPlayback delivers a VOD asset to one session, from a PLAY request until the next PLAY, a PAUSE or the end.
type vodPlayback interface {
	// stop ends the playback, optionally with an RTCP BYE, and returns where to resume.
	stop(bye bool) resumePoint
}

// A resumePoint is where a session has stopped. The zero value is the start of the asset.
type resumePoint struct {
	at          time.Duration      // position in the asset
	hasPosition bool               // position is valid
	position    playout.Position   // of the next packet
	next        []flow.RTPPosition // by track; nil if nothing has been sent
	clock       time.Time          // the time that the RTP timestamps have reached
}

// setUp handles the SETUP of one track. The first SETUP of a session also takes a viewer slot from admission control.
func (f *vodStream) setUp(ctx context.Context, of *rtsp.Session, t rtsp.Track) error {
	v, ok := of.Player.(*vodSession)
	if !ok {
		ticket, err := f.s.cfg.Gate.Admit(ctx, of.Viewer())
		if err != nil {
			return err
		}
		if err := ticket.Declare(proxy.BitRate(f.Session.BitRate())); err != nil {
			outcome.DiscardSession(ticket)
			ticket.Close()
			return err
		}
		if f.past != nil { // a connection may have several sessions
			f = f.s.newPastStream(*f.past)
		}
		v = &vodSession{
			stream: f, control: of, conn: of.Conn().Out.(*connWriter), ticket: ticket,
			meter: f.counters.NewMeter(ticket),
			udp:   t.RTP != nil, cname: rand.Text(),
		}
		v.set(nil, stateReady)
		of.Player = v
		f.s.vodSessions.add(v)
	}
	v.tracks = append(v.tracks, t)
	return nil
}

// Play implements rtsp.Player.
func (v *vodSession) Play(
	ctx context.Context, c *rtsp.Conn, req *wire.Request, ok func(rtsp.NPTRange, []rtsp.TrackStart) []byte,
) error {
	from, until, err := v.stream.playRange(ctx, req)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, live.KeyframeTimeout)
	defer cancel()
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.stop(stateReady, false)
	to := v.stream.Lasts
	if v.stream.past != nil {
		to = v.preparePast(req, until)
	}
	resumes := from == rtsp.ResumePosition && v.resume.at > 0
	if from == rtsp.ResumePosition {
		from = v.resume.at
	}
	begin := func(x vodPlayback, position time.Duration, at []rtsp.TrackStart) []byte {
		v.set(x, statePlaying)
		return ok(rtsp.NPTRange{From: position, To: to}, at)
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

// A beginPlayFunc records the new playback, and returns the response to PLAY.
type beginPlayFunc func(x vodPlayback, position time.Duration, at []rtsp.TrackStart) []byte

// ignoresRange reports whether the player assumes that playback resumes where it was paused, whatever Range the
// response has.
func (v *vodSession) ignoresRange() bool {
	return strings.HasPrefix(v.conn.Viewer.UserAgent, "GStreamer")
}

// Pause implements rtsp.Player.
func (v *vodSession) Pause() { v.halt(statePaused, false) }

// Seeks implements rtsp.Player. An asset has no present; its Range header counts as a seek anyway.
func (*vodSession) Seeks(*wire.Request) bool { return false }

// End implements rtsp.Player.
func (v *vodSession) End(reason string) {
	v.halt(stateEnded, false)
	v.stream.s.vodSessions.remove(v)
	v.ticket.Close()
	if e := v.stream.s.cfg.Log.Check(zap.DebugLevel, "viewer left"); e != nil {
		e.Write(zap.Stringer("viewer", v.conn.RemoteAddr()), zap.String("path", v.stream.Path()),
			zap.Uint64("bytes", v.meter.Bytes()),
			zap.Duration("duration", time.Since(v.meter.Since)), zap.String("reason", reason))
	}
}

// Heard implements rtsp.Player.
func (v *vodSession) Heard(pkt []byte) bool {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if on, ok := x.(*nearVODPlayback); ok {
		return on.s.Heard(pkt)
	}
	return rtp.IsRTCP(pkt)
}

func (v *vodSession) halt(state sessionState, bye bool) {
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.stop(state, bye)
}

// stop ends the current playback, if any. v.controlMu must be held.
func (v *vodSession) stop(state sessionState, bye bool) {
	v.mu.Lock()
	x := v.current
	v.mu.Unlock()
	if x != nil {
		v.resume = x.stop(bye)
	}
	v.set(nil, state)
}

// set records the current playback and state. v.controlMu must be held once the session is shared.
func (v *vodSession) set(x vodPlayback, state sessionState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.current, v.state, v.pausedAt = x, state, v.resume.at
	_, onChannel := x.(*nearVODPlayback)
	isFeedViewer := onChannel || v.isGuest // the feed counts it then
	switch counts := !isFeedViewer && state != stateEnded; {
	case counts && !v.isCounted:
		v.stream.counters.VODViewers.Add(1)
	case !counts && v.isCounted:
		v.stream.counters.VODViewers.Add(-1)
	default:
		return
	}
	v.isCounted = !v.isCounted
}

// finish ends a playback that has reached the end of the asset. The next PLAY starts from the beginning.
func (v *vodSession) finish(x vodPlayback) {
	defer proxy.Recover(v.stream.s.cfg.Log, proxy.ScopeVOD, v.conn.fail)
	v.controlMu.Lock()
	defer v.controlMu.Unlock()
	v.mu.Lock()
	plays := v.current == x
	v.mu.Unlock()
	if !plays {
		return
	}
	v.control.MarkStopped() // first, because a player may send PLAY as soon as it gets the BYE
	v.stop(stateReady, true)
	v.resume = resumePoint{next: v.resume.next, clock: v.resume.clock}
}

func (v *vodSession) isOnChannel() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	_, on := v.current.(*nearVODPlayback)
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
	position := live.Seconds(at)
	st.PositionS = &position
	return st
}

// sendVODByes sends RTCP BYE to the viewers of VOD sessions, as sendByes does for live sessions.
func sendVODByes(viewers []*vodSession) {
	for _, v := range viewers {
		v.halt(stateEnded, true)
	}
	waitDrained(context.Background(), byeTimeout, viewers, (*vodSession).isDrained)
}

// isDrained reports whether the BYE has been sent, or never will be.
func (v *vodSession) isDrained() bool { return v.udp || v.conn.isDrained() }

func (v *vodSession) usesUDP() bool { return v.udp }
