package passthrough

import (
	"context"
	"errors"
	"slices"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/policy/search"
)

// An attempt is the outcome of a viewer's request at one origin. tx is nil if the origin could not be dialed.
type attempt struct {
	tx *originTransaction
	transactionResult
}

// discard closes the attempt's connection, and tears down any session that it has created.
func (a attempt) discard() {
	if a.tx == nil {
		return
	}
	if a.err == nil && a.tx.req.Method == "SETUP" {
		if id, _, ok := parseSession(a.res.Header.Get("Session")); ok {
			a.tx.upstream.teardownOrphan(id)
		}
	}
	a.tx.upstream.close()
	a.tx.dropSetup()
}

// answerOf classifies the response to req, or its error.
func answerOf(req *wire.Request, res *wire.Response, err error) search.Answer {
	if err == nil {
		return search.OfRTSP(req.Method, res.Code, search.ParseRetryAfter(res.Header.Get("Retry-After")))
	}
	switch proxy.Refused(err).Reason {
	case proxy.OriginRefused:
		return search.Answer{Verdict: search.Refuses, IsLogin: true}
	case proxy.UnknownFeature:
		return search.Answer{Verdict: search.Refuses}
	case proxy.Full:
		return search.Answer{Verdict: search.Full}
	}
	return search.Answer{Verdict: search.Broken} // the connection has reported its own failure
}

// searchOrigins takes the outcome of a request outside a session. If its origin lacks the stream, is full or is broken,
// it asks the others, and returns the best outcome. tx and the viewer then use that origin's connection.
func (c *viewerConn) searchOrigins(
	connCtx context.Context, tx *originTransaction, res *wire.Response, err error,
) (*wire.Response, error) {
	first, isSetup := tx.upstream, tx.req.Method == "SETUP"
	if first.link.Search == nil || !isSetup && tx.req.Method != "DESCRIBE" {
		return res, err
	}
	answer := answerOf(tx.req, res, err)
	if answer.Verdict != search.Served {
		tx.dropSetup() // the next origin's SETUP needs the slot
	}
	ctx, cancel := context.WithCancel(connCtx)
	defer cancel()
	own := search.Result[attempt]{
		Origin: first.link.Origin, Answer: answer, Value: attempt{tx, transactionResult{res, err}},
	}
	hasLogin := !first.hasCredentials && hasDigest(tx.req.Header, "Authorization")
	best := search.Run(ctx, first.link.Search, own, search.Request[attempt]{
		Ask: func(ctx context.Context, origin string) (a attempt, answer search.Answer) {
			a.err = errClosed // the result if askOrigin panics
			c.guard(func() { a, answer = c.askOrigin(ctx, connCtx, tx, origin) })
			return a, answer
		},
		Discard: attempt.discard, IsSequential: isSetup,
		IsLoginBound: hasLogin || err == nil && isLastChallenge(tx.req, res),
	}).Value
	if hasLogin && best.err == nil && answer.Verdict != search.Refuses { // the first origin has accepted the password
		markStale(best.res)
	}
	if best.tx != nil {
		tx.upstream, tx.setup = best.tx.upstream, best.tx.setup
		c.upstream.Store(tx.upstream)
	}
	return best.res, best.err
}

// askOrigin repeats the request of refused at the named origin, on a new connection.
func (c *viewerConn) askOrigin(
	ctx, connCtx context.Context, refused *originTransaction, origin string,
) (a attempt, answer search.Answer) {
	old := refused.upstream
	link, nc, err := c.connect(ctx, proxy.DialRequest{Path: c.rc.Viewer.Path, Origin: origin})
	if err != nil {
		a.err = proxy.Refused(err)
		return a, answerOf(refused.req, nil, err)
	}
	link.Search = old.link.Search
	uc := c.newUpstream(link, nc, old.requestURL, link.URL)
	c.startUpstream(connCtx, uc)
	a.tx = &originTransaction{conn: c, req: withoutDigest(refused.req), number: refused.number, upstream: uc}
	if refused.req.Method == "SETUP" {
		a.transactionResult, answer = uc.describeLike(ctx, old)
		if answer.Verdict != search.Served {
			return a, answer
		}
	}
	a.res, a.err = uc.roundTrip(ctx, a.tx)
	answer = answerOf(refused.req, a.res, a.err)
	if answer.Verdict != search.Served {
		a.tx.dropSetup()
	}
	return a, answer
}

// describeLike repeats the DESCRIBE of old, if it had one, so that the viewer's SETUP requests apply to this origin. An
// origin that has other tracks, or that rejects what the old one has accepted, is of no use and counts as not
// responding.
func (uc *upstreamConn) describeLike(ctx context.Context, old *upstreamConn) (transactionResult, search.Answer) {
	var describe *wire.Request
	var original *advertisedTracks
	old.locked(func() { describe, original = old.describeRequest, old.viewerTracks() })
	if describe == nil || original == nil {
		return transactionResult{}, search.Answer{Verdict: search.Served}
	}
	res, err := uc.roundTrip(ctx, &originTransaction{req: withoutDigest(cloneRequest(describe)), upstream: uc})
	answer := answerOf(describe, res, err)
	switch {
	case err != nil, answer.Verdict < search.Refuses, res.Code == 401 && hasDigest(describe.Header, "Authorization"):
		return transactionResult{res, err}, answer
	case res.Code == 200:
		err = (&sessionMigration{old: old, next: uc}).adoptSDP(describe, original, res)
	default:
		err = errors.New("the viewer's DESCRIBE cannot be repeated")
	}
	if err != nil {
		return transactionResult{err: &proxy.Refusal{Reason: proxy.OriginBad, Err: err}}, search.Answer{}
	}
	return transactionResult{}, answer
}

// isFullAtPlay reports whether res refuses a viewer's PLAY because the origin is full. It then has the origin avoided,
// by this viewer and by new ones.
func (uc *upstreamConn) isFullAtPlay(tx *originTransaction, res *wire.Response) bool {
	if tx.req.Method != "PLAY" || tx.conn == nil || uc.link.Search == nil || uc.isPlaying() {
		return false
	}
	answer := answerOf(tx.req, res, nil)
	if answer.Verdict != search.Full || res.Code == 400 { // that is more likely due to its Range
		return false
	}
	uc.link.Search.Note(uc.link.Origin, answer)
	full := uc.withFullOrigins()
	uc.viewer.fullOrigins.Store(&full)
	return true
}

// withFullOrigins returns the name of the connection's origin, and of those that have refused the pending PLAY.
func (uc *upstreamConn) withFullOrigins() []string {
	names := []string{uc.link.Origin}
	if full := uc.viewer.fullOrigins.Load(); full != nil {
		names = append(names, *full...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
