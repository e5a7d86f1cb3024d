package pull

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/login"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/live"
)

// describe connects to an edge that has the stream, or else to the owner of the path or an origin, and reads the SDP.
// On success the caller closes the connection. Errors are *proxy.Refusal.
func (p *reconnectSupervisor) describe(ctx context.Context) (*upstreamSession, error) {
	if p.feed.Successor() != nil {
		return p.dialSuccessor(ctx)
	}
	p.inheritFailure()
	return p.describeWithinReach(ctx)
}

// describeAnywhere is describe for the newest process of an edge that reaches the origins.
func (p *reconnectSupervisor) describeAnywhere(ctx context.Context) (*upstreamSession, error) {
	conn, direct := p.adopt(ctx)
	if conn != nil {
		return conn, nil
	}
	if edge := p.newOwner(); edge != "" {
		return p.dialEdge(ctx, edge)
	}
	hasNewClaim := p.watchClaims()
	conn, err := p.describeUpstream(ctx, direct)
	if err != nil && ctx.Err() == nil && hasNewClaim() {
		return p.describeAnywhere(ctx)
	}
	return conn, err
}

// describeUpstream is describe without regard to running pulls. direct bypasses the owner.
func (p *reconnectSupervisor) describeUpstream(ctx context.Context, direct bool) (*upstreamSession, error) {
	if all := p.sourceOrigins(); all != nil {
		return p.describeInOrder(ctx, all, direct)
	}
	if !p.awaitsStart() { // otherwise each session has its own limits
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(p.openTimeout(), p.cfg.Timeout+p.cfg.StartTimeout))
		defer cancel()
	}
	began := time.Now()
	conn, err := p.dial(ctx, direct)
	switch {
	case err == nil || ctx.Err() != nil:
	case proxy.Refused(err).Reason == proxy.NotFound && time.Since(began) >= silenceDelay && p.mayUseRTMP():
		// The origins are silent. If the owner has waited for them, this edge need not do so again.
		if conn.isPeer() && time.Since(began) >= p.cfg.Timeout { // a quicker 404 may be a refusal
			err = live.ErrOriginsSilent
		}
	case conn.isPeer(): // a peer's failure says nothing about the origins
		conn, err = p.dial(ctx, true)
	// Try once more, unless a search has: either the origin has just died, or another one may have the stream.
	case conn != nil && !conn.isSearched && conn.hasAlternative() && (p.hasPlayed || !isRemoteError(err)):
		conn, err = p.dial(ctx, direct || p.feed.IsDirect())
	}
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// maxRedirects limits the redirects before a successful DESCRIBE.
const maxRedirects = 3

// dial is dialRequest for any server that has not just failed.
func (p *reconnectSupervisor) dial(ctx context.Context, direct bool) (*upstreamSession, error) {
	w := proxy.DialRequest{Path: p.feed.Path, Direct: direct, Avoid: slices.Clone(p.mismatched), AnySource: true}
	if p.avoid != "" && p.hasAlternative(append(w.Avoid, p.avoid)...) {
		w.Avoid = append(w.Avoid, p.avoid)
	}
	return p.dialRequest(ctx, w)
}

// dialRequest connects to a server and reads the stream's SDP. It follows redirects only to configured origins, so that
// an origin cannot choose what the edge connects to. On an error it also returns the closed connection, or nil if no
// server could be dialed.
func (p *reconnectSupervisor) dialRequest(ctx context.Context, w proxy.DialRequest) (*upstreamSession, error) {
	var target *url.URL
	var from *upstreamSession // the connection that was redirected
	for redirects := 0; ; redirects++ {
		conn, err := p.dialOnce(ctx, w, target)
		for conn.isOlderProcessWithout(err) && p.maySkip(conn.link, w) {
			w.Avoid = append(slices.Clip(w.Avoid), conn.link.Origin)
			conn, err = p.dialOnce(ctx, w, target)
		}
		for p.shouldAwaitOwner(conn, err) && proxy.Sleep(ctx, redialInterval) {
			conn, err = p.dialOnce(ctx, w, target)
		}
		conn, err = p.searchStream(ctx, conn, err)
		if conn == nil && target != nil {
			p.avoid = from.link.Origin
			return from, &proxy.Refusal{
				Reason: proxy.OriginBad, Err: fmt.Errorf("redirected to %s: %w", target.Host, err),
			}
		}
		if conn != nil && from != nil {
			conn.redirector = cmp.Or(from.redirector, from.link.Origin)
		}
		to := redirectTarget(err)
		if to == nil || redirects == maxRedirects {
			return conn, err
		}
		from, target, w = conn, to, proxy.DialRequest{Path: p.feed.Path, Direct: true, Origin: to.Host}
		w.AnySource = conn.isRTMPOrigin()
		if p.hasBackups() { // each URL is dialed only at its own server
			w.Origin = conn.link.Origin
		}
	}
}

// redirectTarget returns the URL that err redirects to, or nil if err is not a redirect.
func redirectTarget(err error) *url.URL {
	if e, ok := errors.AsType[*live.SourceError](err); ok {
		return e.Location
	}
	return nil
}

// dialOnce connects to one server and reads its SDP, without following redirects. target is the Location of the
// previous response if that was a redirect, or nil. An old process of this node that fails is skipped.
func (p *reconnectSupervisor) dialOnce(
	ctx context.Context, w proxy.DialRequest, target *url.URL,
) (*upstreamSession, error) {
	if p.exiting != "" {
		w.Avoid = append(slices.Clip(w.Avoid), p.exiting)
	}
	w.Prefer = p.forwardedTo()
	var link *proxy.Link
	var err error
	successor, began := p.feed.Successor(), time.Now()
	switch {
	case p.checked != nil && p.feed.IsGuarded():
		successor = nil
		link, err = p.dialOrigin(ctx, w)
	case p.checked != nil && p.feed.Origin().UsesUplink: // the successor may be the one that asks
		successor = nil
		link, err = p.feed.Upstream.DialRTSP(ctx, w)
	case successor != nil:
		link, err = successor.DialSuccessor(ctx, w.Path, p.outage.failed)
	default:
		link, err = p.feed.Upstream.DialRTSP(ctx, w)
	}
	if err != nil {
		return nil, proxy.Refused(err)
	}
	if target != nil && p.bypassesRules(link, target) {
		link.Close()
		return nil, errRedirectPastRules
	}
	if p.checked == nil && usesUplink(link) {
		if err := p.feed.AdmitPull(ctx); err != nil {
			link.Close()
			return nil, err
		}
	}
	conn := p.newSession(link, target)
	conn.isSuccessor, p.current = successor != nil, conn
	if link.Search != nil && p.mayUseRTMP() {
		conn, err = p.raceOrigins(ctx, conn, time.Since(began))
	} else {
		err = conn.open(ctx)
	}
	p.noteOpened(conn, err)
	isOldProcessFailure := err != nil && ctx.Err() == nil && conn.isOldProcess()
	if isOldProcessFailure && p.maySkip(link, w) { // it accepts connections while it exits
		w.Avoid = append(slices.Clip(w.Avoid), link.Origin)
		return p.dialOnce(ctx, w, target)
	}
	return conn, err
}

// maySkip reports whether w may be repeated without the older process at link. A check that names one wants its answer.
func (p *reconnectSupervisor) maySkip(link *proxy.Link, w proxy.DialRequest) bool {
	isAsked := p.checked != nil && w.Origin == link.Origin
	return !isAsked && !slices.Contains(w.Avoid, link.Origin)
}

// usesUplink reports whether a link leads to an origin or a source, and not to another edge or a part of this one.
func usesUplink(l *proxy.Link) bool {
	_, isLocal := l.Conn.(live.InProcessSourceOpener)
	return l.Mark == "" && !l.Own && !isLocal
}

var errRedirectPastRules = errors.New("the target has another path, which the edge's access rules have not seen; " +
	"request that path, or make the stream a -source")

// bypassesRules reports whether a redirect would give the feed's viewers a stream for which they were not admitted.
// link has the feed's own path. The URL of a source is the operator's choice, and has no path at the edge.
func (p *reconnectSupervisor) bypassesRules(link *proxy.Link, target *url.URL) bool {
	isSamePath := strings.Trim(target.Path, "/") == strings.Trim(link.URL.Path, "/")
	if isSamePath || p.isSource() {
		return false
	}
	return p.cfg.HasAccessRules != nil && p.cfg.HasAccessRules()
}

// isOlderProcessWithout reports whether err says that an older process has only other feeds of the path. s may be nil.
func (s *upstreamSession) isOlderProcessWithout(err error) bool {
	return s != nil && s.link.Own && err != nil && proxy.Refused(err).Reason == proxy.NotFound
}

// noteOpened makes conn, whose open has returned err, the latest attempt.
func (p *reconnectSupervisor) noteOpened(conn *upstreamSession, err error) {
	if err == nil {
		p.current = conn
		p.stall.Reset()
		return
	}
	p.current = nil
	if redirectTarget(err) == nil {
		p.avoid = conn.link.Origin
		p.noteTried(p.avoid)
		p.noteTimeout(p.avoid, err)
	}
}

// noteTried records that an origin has failed.
func (p *reconnectSupervisor) noteTried(origin string) {
	if !slices.Contains(p.tried, origin) {
		p.tried = append(p.tried, origin)
	}
}

// noteTimeout records that an origin was too slow, if err says so.
func (p *reconnectSupervisor) noteTimeout(origin string, err error) {
	isSilent := errors.Is(err, live.ErrNoMedia) || errors.Is(err, errStalled)
	isTimeout := isSilent || errors.Is(err, context.DeadlineExceeded)
	if isTimeout && !slices.Contains(p.timedOut, origin) {
		p.timedOut = append(p.timedOut, origin)
	}
}

// newSession returns the session for a link. target is that of dialOnce.
func (p *reconnectSupervisor) newSession(link *proxy.Link, target *url.URL) *upstreamSession {
	u, given := *link.URL, link.URL
	link.URL = &u
	credential := p.feed.Credential()
	if p.checked != nil {
		credential = *p.checked
	}
	switch {
	case target != nil:
		given = nil
		u.Path, u.RawPath, u.RawQuery = target.Path, target.RawPath, target.RawQuery
	case link.Mark != "":
		u.RawQuery = cmp.Or(u.RawQuery, p.feed.UpstreamQuery())
	case !p.feed.IsInput():
		u.RawQuery = credential.Key().QueryFor(&u)
	}
	others, known := append(slices.Clone(p.mismatched), link.Origin), p.mismatchedAt
	conn := &upstreamSession{
		sup: p, link: link, upstreamURL: given, transport: p.transportFor(link), isReconnect: p.hasPlayed,
		credential: credential, tried: slices.Concat(others, p.tried), draining: make(chan struct{}, 1),
		isQuickRedial: p.isRedialing && !slices.Contains(p.timedOut, link.Origin),
	}
	if proxy.Schemes[u.Scheme].Protocol == "rtmp" && p.mayUseRTMP() {
		conn.onFound = func() {}
	}
	conn.hasAlternative = func() bool {
		if conn.isSuccessor { // it fails over itself
			return false
		}
		if time.Since(known) > mismatchTTL {
			return p.hasAlternative(link.Origin)
		}
		return p.hasAlternative(others...)
	}
	return conn
}

// open logs in and reads the SDP. On an error, the connection is closed. It does not change the supervisor, so a search
// may call it for several sessions at once.
func (s *upstreamSession) open(ctx context.Context) error {
	endLogin, err := s.awaitLogin(ctx)
	if err != nil {
		s.release()
		return err
	}
	if s.isRTMPOrigin() { // its silence about this stream must not hold up the logins for others
		endLogin(false)
		endLogin = func(bool) {}
	}
	bounded, cancel := context.WithTimeout(ctx, s.sup.describeTimeout(s))
	defer cancel()
	began := time.Now()
	err = s.forViewers(s.describe(bounded))
	outcome.CountAnswer(ctx, s.link, s.answerOf(err), began)
	if ctx.Err() == nil {
		s.sup.end.noteResponse(s, err)
	}
	if err == nil {
		endLogin(true)
		return nil
	}
	s.release()
	s.recordLogin(err)
	endLogin(errors.Is(err, live.ErrVOD))
	wrongPassword := !s.isPeer() && live.IsLoginRefused(err)
	isSearchable := s.link.RTSP() || s.isRTMPOrigin() || s.sup.feed.IsResponse() // the search counts its failures
	isFailure := !isSearchable || s.isPeer() && !isRemoteError(err)
	if wrongPassword || isFailure && ctx.Err() == nil { // a canceled attempt says nothing about the server
		s.link.Fail(err)
	}
	return err
}

// answerOf is live.AnswerOf for the figures of an origin, in which a stream that is off the air is no failure.
func (s *upstreamSession) answerOf(err error) search.Answer {
	isSilent := s.isRTMPOrigin() && errors.Is(err, live.ErrNoMedia)
	switch {
	case errors.Is(err, live.ErrVOD):
		return live.AnswerOf(nil)
	case isSilent:
		return search.Answer{Verdict: search.Lacks}
	}
	return live.AnswerOf(err)
}

// keyframeMargin lets the default timeout outlast x264's default GOP, for RTMP servers without a GOP cache.
const keyframeMargin = 2 * time.Second

// openTimeout returns how long all servers together may take to describe the stream.
func (p *reconnectSupervisor) openTimeout() time.Duration { return 2*p.cfg.Timeout + keyframeMargin }

// describeTimeout returns how long a connection may take to describe the stream.
func (p *reconnectSupervisor) describeTimeout(conn *upstreamSession) time.Duration {
	d := 2 * p.cfg.Timeout
	if proxy.Schemes[conn.link.URL.Scheme].Protocol == "rtmp" {
		d = p.openTimeout()
	}
	switch {
	case conn.tracksTimeout > 0: // the race ends the wait
		return math.MaxInt64
	case conn.isRTMPOrigin(): // it delays no other origin, and may have to wait for a keyframe
	case conn.mayAwaitSilentOrigins():
		return p.openTimeout()
	case conn.isPeer():
		return min(d, p.PeerTimeout)
	case !conn.link.Dialed() && conn.link.URL.Scheme != "file": // a UDP source needs no round trips
		return p.cfg.Timeout
	case !conn.link.RTSP() && p.hasBackups(): // it is described only once media has arrived
	case p.outage.tries == 1 && p.hasAlternative(p.outage.origin, conn.link.Origin):
		return min(d, fastFailoverTimeout)
	case p.isUrgent() && conn.hasAlternative():
		return min(d, failoverTimeout)
	}
	return d
}

// mayAwaitSilentOrigins reports whether the server is an edge that may wait for RTMP origins before it responds.
func (s *upstreamSession) mayAwaitSilentOrigins() bool {
	return s.isPeer() && !s.sup.hasPlayed && s.sup.mayUseRTMP()
}

// responseTimeout returns how long the server may take for each response.
func (s *upstreamSession) responseTimeout() time.Duration {
	if s.mayAwaitSilentOrigins() {
		return s.sup.openTimeout() // it may wait for a keyframe; the cluster detects an edge that hangs
	}
	if !s.isPeer() && !s.mayBeUnknown && s.mayStartSlowly() {
		return s.sup.cfg.StartTimeout
	}
	return s.sup.cfg.Timeout
}

// mayStartSlowly reports whether the server gets Config.StartTimeout, because no other origin remains to be tried. A
// camera on a battery, or a server that starts streams on demand, may need that long. In an outage it must first have
// timed out, since a hung connection would otherwise delay the return to an origin that has only restarted.
func (s *upstreamSession) mayStartSlowly() bool {
	return s.hasStartTimeout() && !s.isQuickRedial && !s.sup.hasAlternative(s.tried...)
}

func (s *upstreamSession) hasStartTimeout() bool {
	return s.sup.cfg.StartTimeout > s.sup.cfg.Timeout && s.link.RTSP()
}

// isUrgent reports whether the feed is in the first urgentTries attempts of a failover. Those attempts give up on a
// slow origin early; later ones wait for it.
func (p *reconnectSupervisor) isUrgent() bool {
	return p.outage.tries > 0 && p.outage.tries <= urgentTries
}

// isRemoteError reports whether err is a response of the server, as opposed to a failure of the server or the network.
func isRemoteError(err error) bool {
	e, ok := errors.AsType[*live.SourceError](err)
	return ok && e.IsStreamOnly
}

// hasAlternative reports whether the path has a healthy origin or peer besides those named.
func (p *reconnectSupervisor) hasAlternative(than ...string) bool {
	return p.feed.Origins.Others(p.feed.Path, than...)
}

// login returns the backoff for the session's server, and its login there.
func (s *upstreamSession) login() (*login.Backoff, login.Attempt) {
	l := s.link
	return cmp.Or(l.Logins, s.sup.logins), login.Attempt{
		Server: l.Origin, User: l.URL.User, Header: l.Header, Resource: l.URL.RequestURI(),
		DemandedAt: s.sup.feed.LoginRefusedAt,
	}
}

// awaitLogin is [login.Backoff.Await] for the session.
func (s *upstreamSession) awaitLogin(ctx context.Context) (end func(hasWorked bool), err error) {
	backoff, attempt := s.login()
	f := s.sup.feed
	attempt.IsBackground = f.IsTimeshifted() || slices.Contains(f.Origins.Always(), f.Path)
	end, err = backoff.Await(ctx, attempt)
	if err != nil && !live.IsLoginRefused(err) { // that of a health check
		err = &proxy.Refusal{Reason: proxy.OriginRefused, Err: err}
	}
	return end, err
}

// recordLogin notes the outcome of the session's login. Errors other than a refused login are ignored.
func (s *upstreamSession) recordLogin(err error) {
	backoff, attempt := s.login()
	response, _ := errors.AsType[*rtspclient.StatusError](err)
	isUnauthorized := response != nil && response.Code == http.StatusUnauthorized
	switch {
	case err == nil:
		backoff.Accept(attempt)
	case s.link.Mark != "" || !live.IsLoginRefused(err):
	case isUnauthorized && s.sup.isSource():
		backoff.RejectPassword(attempt, err)
	default:
		backoff.Reject(attempt, err)
	}
}
