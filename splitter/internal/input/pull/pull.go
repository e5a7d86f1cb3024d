// Package pull supplies feeds with media from origins and peer edges. It chooses the origin, detects a stalled source,
// fails over, and backs off. It knows sources only through the interfaces of package live.
package pull

import (
	"cmp"
	"context"
	"errors"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/hashicorp/golang-lru/v2/simplelru"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/login"
	"weir/proxy/sys/hashlru"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
)

// Config configures a Puller.
type Config struct {
	Open             live.OpenSourceFunc
	Transport        live.Transport
	Timeout          time.Duration // for each response, and for a source that sends nothing
	StartTimeout     time.Duration // replaces a shorter Timeout until the last RTSP candidate has sent media
	BurstTimeout     time.Duration // replaces a shorter Timeout for a source that may send in bursts, and is not steady
	ReconnectTimeout time.Duration // how long viewers wait for a lost source
	FailbackDelay    time.Duration // see live.IsStable
	Strict           bool          // a replacement source must have the same parameter sets, too
	// HasAccessRules reports whether the edge may refuse a viewer some paths. It may be nil.
	HasAccessRules func() bool
	// OriginOf recognizes the origin to which an edge forwards a stream. It and its result may be nil.
	OriginOf func(live.StreamKey) func(origin string) bool
}

// defaultPeerTimeout is how long a peer edge may take to describe a stream that it owns.
const defaultPeerTimeout = 3 * time.Second

// A Puller holds what the pulls of all feeds share.
type Puller struct {
	PeerTimeout time.Duration // may be changed before the first pull

	cfg      Config
	limiter  *reconnectLimiter
	accounts *accountTable
	logins   *login.Backoff                                 // for links that have none
	failures simplelru.LRUCache[sourceOriginKey, time.Time] // of the origins of sources with backups

	changedTracks *hashlru.Map[live.StreamKey, *sdp.Session] // see noteChangedTracks
	histories     *hashlru.Map[sourceOriginKey, *live.SegmentHistory]
}

// New returns a Puller.
func New(cfg Config) *Puller {
	u := &Puller{PeerTimeout: defaultPeerTimeout, cfg: cfg, limiter: newReconnectLimiter(), logins: login.NewBackoff()}
	u.failures, _ = lru.New[sourceOriginKey, time.Time](maxFailures) // fails only for a size below 1
	u.accounts = newAccountTable()
	u.changedTracks = hashlru.New[live.StreamKey, *sdp.Session](maxChangedStreams)
	u.histories = hashlru.New[sourceOriginKey, *live.SegmentHistory](maxHistories)
	return u
}

var errGaveUp = errors.New("the source did not come back")

// Pull implements live.PullFunc.
func (u *Puller) Pull(ctx context.Context, f *live.Feed) error {
	p := u.newSupervisor(f)
	defer p.closeCurrent()
	defer p.end.close()
	defer u.accounts.removePull(p)
	conn, err := p.open(ctx)
	if err != nil {
		return err
	}
	if conn.missing != "" {
		f.Log.Warn("some tracks of the source are not relayed", zap.String("missing", conn.missing))
	}
	for conn != nil {
		next, err := p.supervise(ctx, conn)
		if next != nil {
			conn = next
			continue
		}
		if err == nil || ctx.Err() != nil {
			return nil
		}
		switch fields := []zap.Field{zap.String("origin", conn.link.Origin), zap.Error(err)}; {
		case errors.Is(err, errTracksChanged):
			f.Log.Warn("leaving the backup", fields...)
			return err
		case errors.Is(err, errFailback):
			f.Log.Info("leaving the backup", fields...)
		case errors.Is(err, errReleased):
			f.Log.Info("source disconnected", fields...)
		case f.CanEnd():
			p.unloggedLoss = fields
		default:
			f.Log.Warn("source disconnected", fields...)
		}
		lost, lostAt := conn, time.Now()
		conn = p.reconnect(ctx)
		if conn != nil {
			p.noteReturn(lost, time.Since(lostAt))
		}
	}
	return errGaveUp
}

// logLoss logs the loss of a stream that may have ended, once a redial has shown whether it has.
func (p *reconnectSupervisor) logLoss(isOver bool) {
	switch {
	case p.unloggedLoss == nil:
		return
	case isOver:
		p.feed.Log.Info("stream ended at the origin", p.unloggedLoss...)
		p.loggedEnd = p.unloggedLoss
	default:
		p.feed.Log.Warn("source disconnected", p.unloggedLoss...)
	}
	p.unloggedLoss = nil
}

// logResumption warns of a loss that has been logged as the end of the stream. It is called when media arrives.
func (p *reconnectSupervisor) logResumption() {
	if p.loggedEnd != nil {
		p.feed.Log.Warn("stream resumed after a break at the origin", p.loggedEnd...)
		p.loggedEnd = nil
	}
}

// A reconnectSupervisor manages the successive connections of one feed. It belongs to the goroutine that calls Pull.
type reconnectSupervisor struct {
	*Puller
	feed    *live.Feed
	current *upstreamSession // the open connection, or nil

	checked      *live.Credential // set if the connections are those of Check, which deliver no media
	isUDPBlocked bool             // TransportAuto has fallen back to TCP, and keeps to that
	// by source.FailoverOrigin.Server: when a trial pull last displaced the feed's connection
	exclusive          map[string]time.Time
	isFailureInherited bool // see inheritFailure; until a source plays
	// by origin: what its connections have shown; see upstreamSession.learnCadence
	cadences map[string]cadenceClass

	hasPlayed    bool      // a source has played before
	avoid        string    // an origin that stalled or failed, and is tried last
	tried        []string  // origins that have failed since a connection with media last ended
	timedOut     []string  // those of them that were too slow
	isRedialing  bool      // reconnect is running for a feed that has had media
	hasHadMedia  bool      // a lost connection had delivered media
	exiting      string    // the origin name of this node's old process, once the feed should leave it
	mismatched   []string  // origins whose tracks differ from the feed's; they are not tried
	mismatchedAt time.Time // when mismatched last grew
	mismatch     error     // describes the last of them
	outage       reconnectState
	end          endDetector
	unloggedLoss []zap.Field // see logLoss
	loggedEnd    []zap.Field // see logResumption
	move         moveState
	stall        rtp.StallDetector    // learns the stream's usual gaps across connections
	previous     live.ResumableSource // the previous source
	splicer      *tsrtp.Splicer       // nil unless the feed carries MPEG-TS; used by the source that plays
	replay       *replayFilter        // that of the last session; may be nil
	audioFilter  mpegts.AudioFilter   // follows the splicer if the audio is off
}

func (u *Puller) newSupervisor(f *live.Feed) *reconnectSupervisor {
	p := &reconnectSupervisor{Puller: u, feed: f, exclusive: map[string]time.Time{}}
	p.cadences = map[string]cadenceClass{}
	p.end.feed = f
	p.stall.Paced = p.mayUseRTMP() // at SRS, a stall is the only sign that the encoder has left
	return p
}

// closeCurrent closes the connection that a panic has left open.
func (p *reconnectSupervisor) closeCurrent() {
	if p.current != nil {
		p.current.close()
	}
}

// transportFor returns the RTSP transport to request on a link.
func (p *reconnectSupervisor) transportFor(l *proxy.Link) live.Transport {
	t := cmp.Or(live.Transport(l.Transport), p.cfg.Transport)
	if t == live.TransportAuto && p.isUDPBlocked {
		return live.TransportTCP
	}
	return t
}

// open makes the first connection, which determines the feed's tracks. If the origin fails between DESCRIBE and PLAY,
// open tries another one, or all of a source's backups. It also tries again if it was pulling from another process of
// this node, which may be exiting.
func (p *reconnectSupervisor) open(ctx context.Context) (*upstreamSession, error) {
	conn, err := p.openOnce(ctx)
	if err != nil && ctx.Err() == nil && conn.isOldProcess() {
		p.exiting = conn.link.Origin
		conn, err = p.openOnce(ctx)
	}
	backups := len(p.sourceOrigins()) - 1
	for range max(1, backups) {
		if err == nil || conn == nil || isRemoteError(err) && backups < 1 || ctx.Err() != nil ||
			!conn.hasAlternative() && !conn.link.Own {
			break
		}
		p.markFailed(conn.link.Origin)
		conn, err = p.openOnce(ctx)
	}
	return conn, err
}

// openOnce describes and starts one connection. If it was described but does not play, openOnce returns it closed,
// together with the error.
func (p *reconnectSupervisor) openOnce(ctx context.Context) (*upstreamSession, error) {
	conn, err := p.describe(ctx)
	if err != nil {
		return nil, err
	}
	if conn.sdp.IsVOD() {
		return nil, live.NewSourceIsVODError(conn.handOver())
	}
	return p.startAnywhere(ctx, conn, func(conn *upstreamSession) error {
		err := p.start(ctx, conn)
		if err != nil {
			p.feed.Detach()
		}
		return err
	})
}

// start sets up a connection and plays it into the feed. On an error, the connection is closed.
func (p *reconnectSupervisor) start(ctx context.Context, conn *upstreamSession) error {
	limit := 2 * p.cfg.Timeout
	if p.isUrgent() && conn.hasAlternative() {
		limit = min(limit, failoverTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	p.follow(p.outage.origin, conn)
	err := conn.setUp(ctx)
	if err == nil && p.lacksTrack(conn.sdp) && conn.hasAlternative() {
		err = &proxy.Refusal{Reason: proxy.OriginBad, Err: errTrackMissing}
	}
	if err == nil {
		err = conn.play(ctx, p.feed.Attach(conn.sdp))
	}
	err = conn.forViewers(err)
	conn.recordLogin(err)
	if err != nil {
		conn.close()
		return err
	}
	p.markUp(conn)
	return nil
}

func (p *reconnectSupervisor) markUp(conn *upstreamSession) {
	p.hasPlayed = true
	p.isFailureInherited = false
	p.avoid = "" // or a later move would avoid a server that may have the stream again
	p.end.reset(conn)
	p.changedTracks.Remove(p.feed.StreamKey)
	origin, _ := conn.backup()
	p.accounts.addPull(p, conn.link.Origin)
	p.feed.NoteAccepted(conn.acceptedUntil)
	p.feed.SetBursts(conn.bursts())
	link := conn.link
	p.feed.SetExclusiveFunc(func() bool { return p.isExclusive(link) })
	p.feed.MarkUp(live.Origin{
		Name: conn.link.Origin, IsPeer: conn.isPeer() && !conn.link.Own, IsBackup: origin.Rank > 0,
		UsesUplink: usesUplink(conn.link), Redirector: conn.redirector,
	})
}

// errTrackMissing means that an origin has refused a track that viewers are receiving. Such an origin is skipped if
// another one is available.
var errTrackMissing = errors.New("the origin refuses a track that viewers are receiving")

// lacksTrack reports whether a source has refused a track that is in the viewers' SDP.
func (p *reconnectSupervisor) lacksTrack(s *sdp.Session) bool {
	if p.feed.Flow == nil {
		return false
	}
	index, _ := media.Match(p.feed.SDP.Media, s.Media, false)
	for j, i := range index {
		if i >= 0 && p.feed.SDP.Media[i].IsPlayable() && !s.Media[j].IsPlayable() {
			return true
		}
	}
	return false
}

// supervise watches a connection until it is lost, which returns an error, until the feed has moved, which returns the
// new connection, or until the feed is idle. It then closes conn.
func (p *reconnectSupervisor) supervise(ctx context.Context, conn *upstreamSession) (*upstreamSession, error) {
	defer conn.close()
	p.replay = conn.replay
	began := time.Now()
	next, err := p.watchAndMove(ctx, conn)
	switch {
	case next != nil:
		p.outage, p.tried, p.timedOut = reconnectState{}, nil, nil
		return next, nil
	case errors.Is(err, errFailback), errors.Is(err, errTracksChanged):
		p.avoid, p.outage = "", reconnectState{origin: conn.link.Origin, hadMedia: true, cause: err}
		p.reportInterruption("", err)
		p.feed.MarkAway()
		return nil, err
	case errors.Is(err, context.Canceled):
		if conn.hasDelivered(began, 0) { // the URL works, so the next feed may start with a full buffer
			p.histories.Remove(sourceOriginKey{p.feed.ID(), conn.link.Origin})
		}
		return nil, nil
	}
	conn.isLostAtCheck = p.isLostAtCheck(conn, err)
	if of := (singleStreamError{}); !errors.Is(err, live.ErrOriginDraining) && !(conn.isPeer() && errors.As(err, &of)) {
		conn.link.Fail(err)
	}
	wasStable := conn.hasDelivered(began, stableAfter)
	if wasStable {
		p.outage = reconnectState{}
	}
	p.outage.origin, p.outage.hadMedia = conn.link.Origin, conn.hasDelivered(began, 0)
	if p.avoid = ""; !wasStable || errors.Is(err, errStalled) || errors.Is(err, live.ErrNoMedia) {
		p.markFailed(conn.link.Origin)
		if !conn.isPeer() {
			p.outage.failed = conn.link.Origin
		}
	} else if errors.Is(err, live.ErrOriginDraining) {
		p.avoid = conn.link.Origin
	}
	p.noteTimeout(conn.link.Origin, err)
	if p.outage.hadMedia {
		p.tried, p.timedOut, p.hasHadMedia = nil, nil, true
	}
	p.outage.cause = err
	p.end.noteLoss(conn, err, wasStable)
	var reason stream.FailureReason // after a mere disconnect, the first redial decides
	isSilent := errors.Is(err, live.ErrNoMedia)
	p.outage.mayBeOver = isSilent && wasStable && p.feed.CanEnd()
	p.outage.handshake = conn.handshake
	if !p.outage.hadMedia || (isSilent && !p.outage.mayBeOver) {
		reason = stream.NoMedia
	}
	p.reportInterruption(reason, err)
	p.feed.MarkAway()
	return nil, err
}

// reportInterruption reports an error to the stream's state. The stream does not fail if it is over, or while a
// failover may still help.
func (p *reconnectSupervisor) reportInterruption(reason stream.FailureReason, err error) {
	mayFailOver := reason != "" && p.outage.tries < urgentTries && p.hasAlternative(p.outage.origin)
	if mayFailOver || p.feed.IsOver() {
		reason = ""
	}
	p.feed.Progress.Interrupted(reason, err)
}
