package pull

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

var errNoVerdict = &proxy.Refusal{
	Reason: proxy.OriginDown, RetryAfter: retryAfter, Err: errors.New("the origin has not confirmed the link"),
}

// Check implements live.CheckFunc. It asks the server that the feed is pulled from, so that a cluster makes one request
// for all its edges. It goes on to any origin if that server cannot be dialed, or is an edge without a verdict.
// The viewer of a guarded feed is checked only at origins.
func (u *Puller) Check(ctx context.Context, f *live.Feed, c live.Credential) (expires time.Time, err error) {
	if !f.IsGuarded() && u.accounts.isExclusive(f.Origin().Name) {
		return time.Now().Add(live.VerdictTTL), nil
	}
	p := u.newSupervisor(f)
	p.checked = &c
	defer p.closeCurrent()
	w := requestAt(f.Path, f.Origin())
	if f.IsGuarded() {
		w.Edge = ""
	}
	for {
		conn, err := p.checkAt(ctx, w)
		switch {
		case err == nil:
			return conn.acceptedUntil, nil
		case conn == nil && w.Edge+w.Origin != "":
		case conn.isPeer() && !isRefusedByPeer(err) && !slices.Contains(w.Avoid, conn.link.Origin):
			w.Avoid = append(w.Avoid, conn.link.Origin)
		case conn.isPeer() && live.IsLoginRefused(err):
			return time.Time{}, &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.Unwrap(err)}
		default:
			return time.Time{}, err
		}
		w.Edge, w.Origin = "", ""
	}
}

// Recheck is Check at no other server than the one that the feed is pulled from. An origin at its max is not dialed.
//
// An account with one connection refuses any listener's check. A refusal is therefore no verdict if the origin has
// never accepted a check, and refuses the pull's own request too.
func (u *Puller) Recheck(ctx context.Context, f *live.Feed, c live.Credential) (expires time.Time, err error) {
	from := f.Origin()
	expires, err = u.recheckAt(ctx, f, from, c)
	isListenerRefused := f.IsResponse() && from.UsesUplink && f.IsExplicitRefusal(err)
	if !isListenerRefused || u.accounts.hasAccepted(from.Name) {
		return expires, err
	}
	if _, again := u.recheckAt(ctx, f, from, f.Credential()); f.IsExplicitRefusal(again) {
		f.WaiveListenerChecks(live.VerdictTTL)
		f.MarkExclusive()
		return time.Time{}, errNoVerdict
	}
	return time.Time{}, err
}

func (u *Puller) recheckAt(
	ctx context.Context, f *live.Feed, from live.Origin, c live.Credential,
) (expires time.Time, err error) {
	switch {
	case from.Name == "": // the feed has just lost its source
		return time.Time{}, errNoVerdict
	case u.accounts.isExclusive(from.Name):
		return time.Now().Add(live.VerdictTTL), nil
	}
	p := u.newSupervisor(f)
	p.checked = &c
	defer p.closeCurrent()
	conn, err := p.checkAt(ctx, requestAt(f.Path, from))
	switch {
	case err == nil, errors.Is(err, errNoVerdict): // the other edge knows of no refusal
		return conn.acceptedUntil, nil
	case conn.isPeer() && live.IsLoginRefused(err):
		return time.Time{}, &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.Unwrap(err)}
	}
	return time.Time{}, err
}

// requestAt returns the request that repeats a pull of path.
func requestAt(path string, from live.Origin) proxy.DialRequest {
	w := proxy.DialRequest{Path: path, Direct: true, AnySource: true}
	if from.IsPeer {
		w.Edge = from.Name
	} else {
		w.Origin = cmp.Or(from.Redirector, from.Name)
	}
	return w
}

// checkAt is dialRequest for a check. The connection that it returns is closed, or nil.
func (p *reconnectSupervisor) checkAt(ctx context.Context, w proxy.DialRequest) (_ *upstreamSession, err error) {
	if from := p.feed.Origin(); from.UsesUplink && !p.feed.IsGuarded() {
		end := p.accounts.beginCheck(from.Name)
		defer func() { end(err == nil) }()
	}
	timeout := p.openTimeout()
	if p.feed.IsOpen() {
		timeout = p.cfg.Timeout // it precedes the timeout that takes silence for a 404
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := p.dialRequest(ctx, w)
	if err != nil {
		if ctx.Err() != nil && proxy.Refused(err).Reason != proxy.Forbidden {
			err = toRefusal(ctx.Err())
		}
		return conn, err
	}
	defer conn.close()
	if p.feed.IsGuarded() {
		return conn, conn.tryPlay(ctx)
	}
	if conn.isPeer() && !conn.acceptedUntil.After(time.Now()) {
		return conn, errNoVerdict
	}
	return conn, nil
}

// dialOrigin skips the node's older processes, which serve a guarded feed to this one without asking an origin.
func (p *reconnectSupervisor) dialOrigin(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	for {
		link, err := p.feed.Upstream.DialRTSP(ctx, w)
		if err != nil || link.Mark == "" {
			return link, err
		}
		link.Close()
		if slices.Contains(w.Avoid, link.Origin) {
			return nil, errNoVerdict
		}
		w.Avoid = append(slices.Clip(w.Avoid), link.Origin)
	}
}

// tryPlay completes a check at an RTSP origin, which may describe a stream to anyone, and refuse only SETUP or PLAY.
func (s *upstreamSession) tryPlay(ctx context.Context) error {
	switch {
	case !s.link.RTSP():
		return nil
	case s.sdp.IsVOD():
		return live.ErrVOD
	}
	err := s.setUp(ctx)
	if err == nil {
		s.transport = live.TransportTCP // so that play does not wait for a packet
		err = s.play(ctx, nil)
	}
	return s.forViewers(err)
}

// isRefusedByPeer reports whether err is the origin's refusal, as another edge passes it on.
func isRefusedByPeer(err error) bool {
	return live.IsLoginRefused(err) || proxy.Refused(err).Reason == proxy.NotFound
}

// noteVerdictTTL records how long the server's acceptance of the session stands, from now on.
func (s *upstreamSession) noteVerdictTTL(ttl time.Duration) {
	if !s.isPeer() { // which has applied the rules itself
		ttl = max(ttl, s.sup.feed.RuleTTL())
	}
	s.acceptedUntil = time.Now().Add(ttl)
}
