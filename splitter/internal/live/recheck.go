package live

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"weir/proxy"
	"weir/proxy/policy/verdict"
)

// An origin may judge a request that has no token in its query: by a ticket in the path, or by the viewer's address.
// A recheck asks it about a newcomer to a running pull. Most such origins judge nothing, and some allow only one
// connection, so the newcomer is admitted unless the origin refuses it. A refusal stands until the origin accepts.
//
// Only the edge that is connected to the origin can tell whether that has room for a recheck. Other edges ask this one.

const (
	// linkWaitTimeout is how long a recheck may delay a newcomer to an RTSP or RTMP pull. nginx-rtmp refuses at once,
	// but accepts only with the next keyframe.
	linkWaitTimeout = time.Second
	// listenerWaitTimeout is the same for an endless response. It is shorter than another edge waits for this one.
	listenerWaitTimeout = 2 * time.Second
)

// isRechecked reports whether f is pulled from an RTSP or RTMP -origin, without a credential that needs a verdict.
func (f *Feed) isRechecked() bool {
	if f.hasToken || f.IsGuarded() || f.isInternal() {
		return false
	}
	return f.reg.isFromOrigin(f.Path) && !f.reg.HasPublisher(f.Path)
}

// isPermitted reports whether -rule lets f be shared without an answer to q. A ttl only spaces the checks of a token.
func (f *Feed) isPermitted(q question) bool {
	if f.IsGuarded() {
		return false
	}
	rules := f.reg.rulesOf(f.Path)
	ttl, isSet := rules.TTL()
	isKept := isSet && ttl > 0 && rules.Credentials() == nil
	return rules.IsPublic() || (isKept && q.isRecheck)
}

// recheckLink is CheckViewer for a feed that needs no verdict. Another edge is a newcomer only if it says that it is
// checking one, so that neither an upgrade nor a move between edges costs a connection to the origin.
func (f *Feed) recheckLink(ctx context.Context, v *proxy.Viewer) error {
	isCheckOfPeer := v.Peer && headerOf(v, CredentialHeader) != ""
	if f.isPlaying(v) && !isCheckOfPeer {
		return nil
	}
	if !f.isRechecked() {
		return nil
	}
	q := f.linkQuestion()
	if f.reg.isRecheckDue(q) {
		c := f.reg.startCheck(q, func() {})
		f.reg.await(ctx, c, c.began.Add(linkWaitTimeout))
	}
	return f.reg.refusalOf(ctx, q)
}

// WaiveListenerChecks lets listeners join the feed of an endless response unchecked for d.
func (f *Feed) WaiveListenerChecks(d time.Duration) { f.waivedUntil.Store(time.Now().Add(d)) }

// CheckListener returns a *proxy.Refusal if the listener at addr may not join the feed of an endless response, and must
// send the origin a request of its own. A listener that passes also needs CheckViewer.
func (f *Feed) CheckListener(ctx context.Context, addr netip.Addr) error {
	q := f.linkQuestion()
	q.isRecheck = true
	q.credential.addr = addr.Unmap().WithZone("")
	q.id = verdict.Key{Addr: q.credential.addr, Credentials: "listener", Scope: q.id.Scope}
	if f.reg.cfg.Check == nil || f.IsGuarded() || f.isPermitted(q) {
		return nil
	}
	var err error
	isWaived := time.Now().Before(f.waivedUntil.Load())
	if !isWaived && f.reg.isRecheckDue(q) {
		err = f.reg.recheckListener(ctx, q)
	}
	if err == nil {
		err = f.reg.refusalOf(ctx, q)
	}
	if err != nil { // any other reason would look like an outage to another edge
		return &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.New(err.Error())}
	}
	return nil
}

// recheckListener waits for the answer to q. It fails if too many checks are pending, unless the origin has answered
// none of the feed's in the meantime: a crowd must not hide a denied address, nor a hung origin keep a crowd out.
func (r *Registry) recheckListener(ctx context.Context, q question) error {
	began := time.Now()
	deadline := began.Add(listenerWaitTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	release, err := r.allowances.checks.acquire(ctx, q.id.Addr, StreamKey{q.id.Scope, q.id.Addr.String()})
	if err == nil {
		c := r.startCheck(q, release)
		r.await(ctx, c, c.began.Add(listenerWaitTimeout))
		isCutShort := !proxy.IsClosed(c.done) && c.began.After(began.Add(listenerWaitTimeout/2))
		if !isCutShort {
			return nil
		}
		err = errNotChecked
	}
	if errors.Is(err, errClientAllowance) {
		return err
	}
	<-ctx.Done()
	if q.feed.recheckedAt.Load().After(began) {
		return err
	}
	return nil
}

// isRecheckDue reports whether the last answer to q is too old. A feed without a source has no origin to ask.
func (r *Registry) isRecheckDue(q question) bool {
	expires, _ := r.verdicts.accepted.Use(q.id)
	last, _ := r.verdicts.failed.Get(q.id)
	now := time.Now()
	return !now.Before(expires) && !now.Before(last.expires) && q.feed.State() == Up
}

// await returns when c has ended, or at the deadline.
func (r *Registry) await(ctx context.Context, c *check, deadline time.Time) {
	select {
	case <-c.done:
	case <-time.After(time.Until(deadline)):
	case <-r.stopped:
	case <-ctx.Done():
	}
}

// refusalOf returns the standing refusal of q, or nil.
func (r *Registry) refusalOf(ctx context.Context, q question) error {
	if err := ctx.Err(); errors.Is(err, context.Canceled) {
		return proxy.Refused(err)
	}
	last, _ := r.verdicts.failed.Get(q.id)
	return last.err
}

// recordRecheck stores the result of a recheck. Its entry in s.failed has an error only after a refusal.
func (s *verdictSet) recordRecheck(q question, expires time.Time, err error) {
	f, now := q.feed, time.Now()
	last, _ := s.failed.Get(q.id)
	switch {
	case err == nil:
		f.recheckedAt.Store(now)
		f.NoteAccepted(expires) // a listener's request has the feed's token too
		s.accepted.Accept(q.id, now.Add(min(expires.Sub(now), VerdictTTL)))
		s.failed.Remove(q.id)
		return
	case f.IsExplicitRefusal(err):
		f.recheckedAt.Store(now)
		last.err = err
	}
	last.expires = now.Add(VerdictTTL)
	if f.IsResponse() { // the answer concerns one listener
		last.expires = now.Add(verdict.RetryDelay)
	}
	s.failed.Add(q.id, last)
}

// IsExplicitRefusal reports whether the error of a recheck counts against the newcomer. A camera that has no second
// session responds with all kinds of statuses, so only 401, 403, 404, 410 and their RTMP equivalents do. A listener is
// merely proxied, so for it a redirect and any client error but 429 count too.
func (f *Feed) IsExplicitRefusal(err error) bool {
	if !f.isRefusal(err) {
		return false
	}
	return f.IsResponse() || proxy.Refused(err).Reason != proxy.OriginBad
}
