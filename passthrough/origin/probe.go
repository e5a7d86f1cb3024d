package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"weir/passthrough/health"
	"weir/passthrough/internal/catalog"
	"weir/proxy"
	"weir/proxy/policy/search"
)

// probed returns the origins of s that need health checks.
func (m *monitor) probed(s *catalog.Entry) []*origin {
	if m.opts.HealthInterval <= 0 || !s.IsProbed() {
		return nil
	}
	return m.table.originsOf(s)
}

// probeLoop probes an origin until ctx is done.
func (m *monitor) probeLoop(ctx context.Context, o *origin) {
	shared := &sharedCheck{monitor: m, origin: o}
	defer shared.resign()
	for {
		began := time.Now()
		if !shared.follow(ctx) {
			shared.announce() // a check may outlast announcementDelay
			m.check(ctx, o)
			shared.announce()
		}
		select {
		case <-ctx.Done():
		case <-o.wake:
		case <-time.After(m.table.probeInterval(o)):
		}
		if !health.SleepUntil(ctx, began.Add(min(health.MinProbeInterval, m.opts.HealthInterval))) {
			return
		}
	}
}

// check probes an origin, unless its media makes that unnecessary.
func (m *monitor) check(ctx context.Context, o *origin) {
	sharing := m.table.atSameServer(o)
	awaitHandshakes(ctx, sharing)
	switch {
	case o.isDelivering():
		m.recorder.recordReachable(o)
		m.recorder.recordLoginCheck(o, http.StatusOK)
	case slices.ContainsFunc(sharing, (*origin).isDelivering):
		m.recorder.recordReachable(o)
	default:
		m.probe(ctx, o)
	}
}

// Some cameras accept only one connection, and drop either the older or the newer of two. A -source is therefore not
// probed while it delivers media, which proves its health anyway, and neither are its other URLs at the same server. A
// new session and a probe wait for each other. An -origin is always probed, since it may serve existing sessions but
// refuse new ones.
const (
	deliveryTTL      = 5 * time.Second // how long after its last media a session counts as delivering
	handshakeTimeout = 3 * time.Second // how long a probe waits for a new session to deliver
	probeWaitTimeout = time.Second     // how long after its start a probe delays new sessions
	handshakePoll    = 50 * time.Millisecond
)

// isDelivering reports whether o is a source with a session that receives media.
func (o *origin) isDelivering() bool {
	return o.hasSourceLink(func(lastMedia, _ time.Time) bool { return time.Since(lastMedia) < deliveryTTL })
}

// atSameServer returns the origins of o's source that share its server, o included. It returns nil for an -origin.
func (t *originTable) atSameServer(o *origin) []*origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.sources[o.Source]
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(p.origins), func(other *origin) bool { return other.server() != o.server() })
}

// awaitHandshakes waits until the new sessions at the origins of a source have delivered media or ended.
func awaitHandshakes(ctx context.Context, origins []*origin) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	isNew := func(lastMedia, opened time.Time) bool {
		return lastMedia.IsZero() && time.Since(opened) < handshakeTimeout
	}
	for _, o := range origins {
		isConnecting := func() bool { return o.isDialing() || o.hasSourceLink(isNew) }
		for isConnecting() && proxy.Sleep(ctx, handshakePoll) {
		}
	}
}

// isDialing reports whether o is an RTSP server with a session that has no connection yet.
func (o *origin) isDialing() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.IsRTSP() && o.sessions > len(o.links)
}

// awaitProbes waits until the RTSP servers among the origins of a source have no connection from a probe.
func awaitProbes(ctx context.Context, origins []*origin) {
	for _, o := range origins {
		for o.isInProbe() && proxy.Sleep(ctx, handshakePoll) {
		}
	}
}

func (o *origin) isInProbe() bool { return o.IsRTSP() && time.Now().Before(o.probedUntil.Load()) }

// hasSourceLink reports whether o is a -source with an open connection for which matches returns true. matches receives
// the times at which the connection last received media and was opened.
func (o *origin) hasSourceLink(matches func(lastMedia, opened time.Time) bool) bool {
	if o.Source == "" {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for c, l := range o.links {
		if matches(c.lastMedia.Load(), l.opened) {
			return true
		}
	}
	return false
}

// recordReachable records a successful health check of o without probing it.
func (r *healthRecorder) recordReachable(o *origin) {
	r.updateState(o, nil, func(now time.Time) { o.health.Probed(true, true, now, r.opts.Rise, r.opts.Fall) })
}

// probeInterval returns the delay until the next probe of o.
func (t *originTable) probeInterval(o *origin) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return o.health.NextInterval(t.opts.HealthInterval)
}

// probe runs one health check of o and records the result.
func (m *monitor) probe(ctx context.Context, o *origin) {
	isLoginDue := o.isLoginCheckDue()
	o.checker.SignIn, o.checker.SignInStatus = isLoginDue, 0
	endLogin, rejection := m.awaitProbeLogin(ctx, o)
	dctx, cancel := context.WithTimeout(ctx, m.opts.Timeout)
	defer cancel()
	began, dialed := time.Now(), false
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		c, err := m.dialer.open(ctx, o)
		dialed = err == nil
		return c, err
	}
	o.probedUntil.Store(began.Add(probeWaitTimeout))
	o.noteAsked()
	err := m.runProbe(dctx, o, rejection, health.Target{
		URL: o.ProbeURL(), Addr: o.addr, TLS: o.TLSConfig(), Header: o.Header, Dial: dial,
	})
	o.probedUntil.Store(time.Now().Add(handshakePoll)) // the server must first notice the close
	endLogin(err)
	if err == nil || (dialed && !o.IsRTSP()) {
		o.noteAnswer()
	}
	if ctx.Err() != nil || m.recorder.isOwnFault(err) {
		return // not the origin's fault
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no response to the %s probe within %v", o.checker.Kind, m.opts.Timeout)
	}
	isTurnedAway := dialed && protocolOf(o.Entry) == rtmpProtocol && search.OfRTMPHandshake(err) == search.Full
	if isTurnedAway && o.deliversBeside(nil) {
		m.recorder.markFull(o, m.opts.HealthInterval*6/5) // until the next probe
		err = nil
	}
	m.recorder.recordProbe(o, err, dialed, time.Since(began))
	switch {
	case o.Source == "":
		m.recorder.recordEdgeProbe(o, dialed)
	case rejection != nil && dialed && o.IsRTSP():
		m.recorder.recordPostponedLogin(o)
	case o.checker.SignInStatus != 0, err == nil && isLoginDue:
		m.recorder.recordLoginCheck(o, o.checker.SignInStatus)
	}
}

// awaitProbeLogin returns the last rejection if the next health check of o has a login that must not be made yet. end
// records the result of the check.
func (m *monitor) awaitProbeLogin(ctx context.Context, o *origin) (end func(error), rejection error) {
	attempt, ok := o.probeLogin()
	if !ok {
		return func(error) {}, nil
	}
	endTurn, rejection := m.logins.Await(ctx, attempt)
	if rejection != nil {
		return func(error) {}, rejection
	}
	return func(err error) {
		defer endTurn(false)
		switch status := o.checker.SignInStatus; {
		case health.IsAuthFailure(err):
			m.logins.Reject(attempt, err)
		case status == http.StatusUnauthorized:
			m.logins.RejectPassword(attempt, loginRefusal())
		case status == http.StatusForbidden:
			m.logins.Reject(attempt, loginRefusal())
		case status == http.StatusOK, err == nil && !o.checker.SignIn:
			m.logins.Accept(attempt)
		}
	}, nil
}

// runProbe runs one health check, without its login if there is a rejection. A panic, for example in a parser, counts
// as a failed check.
func (m *monitor) runProbe(ctx context.Context, o *origin, rejection error, t health.Target) (err error) {
	defer proxy.Recover(m.log, proxy.ScopeProbe, func(cause error) { err = cause })
	switch {
	case rejection == nil:
	case o.checker.SignIn:
		o.checker.SignIn = false
	default: // only check that the origin is reachable
		return cmp.Or((&health.Probe{Kind: "tcp"}).Do(ctx, t), rejection)
	}
	if t, err = o.signAndProxy(t); err != nil {
		return err
	}
	return o.checker.Do(ctx, t)
}

// signAndProxy returns the target of an HTTP probe as the options s3 and proxy require it.
func (o *origin) signAndProxy(t health.Target) (_ health.Target, err error) {
	if !o.checker.IsHTTP() {
		return t, nil
	}
	req := &http.Request{Method: http.MethodGet, URL: o.checker.URL(t), Header: t.Header}
	if o.Bucket != nil {
		if req, err = o.Bucket.Sign(req, o.Header); err != nil {
			return t, errors.New("the probe of a bucket must name an object")
		}
		t.URL.User = nil
	}
	req = o.Proxy.Request(req)
	t.URL.Opaque, t.Header = req.URL.Opaque, req.Header
	return t, nil
}
