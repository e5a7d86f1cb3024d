package pull

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"weir/proxy"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/rtspclient"
	"weir/splitter/internal/live"
)

// An attempt is the outcome of a session at one origin. After an error, conn is closed, or nil if the dial failed.
type attempt struct {
	conn *upstreamSession
	err  error
}

func (a attempt) result() search.Result[attempt] {
	return search.Result[attempt]{Origin: a.conn.link.Origin, Answer: live.AnswerOf(a.err), Value: a}
}

func (a attempt) discard() {
	if a.err == nil {
		a.conn.release()
	}
}

// abort ends the attempt after a panic.
func (a *attempt) abort(err error) {
	if a.conn != nil {
		a.conn.link.Close() //nolint:errcheck // the panic is the error to report
	}
	a.err = err
}

// searchStream takes the result of dialOnce. If that origin lacks the stream, is full or is broken, it asks the others,
// and returns the result of the best.
func (p *reconnectSupervisor) searchStream(
	ctx context.Context, conn *upstreamSession, err error,
) (*upstreamSession, error) {
	if conn == nil || conn.link.Search == nil || conn.isRaced {
		return conn, err
	}
	mayBeUnknown := !p.hasPlayed && live.AnswerOf(err).Verdict == search.Lacks
	var mu sync.Mutex
	all := []attempt{{conn, err}}
	best := search.Run(ctx, conn.link.Search, attempt{conn, err}.result(), search.Request[attempt]{
		Ask: func(ctx context.Context, origin string) (attempt, search.Answer) {
			a := p.openAt(ctx, origin, conn.link.Search, mayBeUnknown)
			mu.Lock()
			defer mu.Unlock()
			all = append(all, a)
			return a, live.AnswerOf(a.err)
		},
		Discard: attempt.discard,
	}).Value
	p.noteAttempts(best, all)
	if best.conn == nil {
		best.conn = conn
	}
	best.conn.isSearched = redirectTarget(best.err) == nil
	p.noteOpened(best.conn, best.err)
	return best.conn, best.err
}

// noteAttempts records the failures among all attempts of a search, so that the best may be the last candidate.
func (p *reconnectSupervisor) noteAttempts(best attempt, all []attempt) {
	for _, a := range all {
		hasFailed := a.err != nil && !errors.Is(a.err, context.Canceled)
		if hasFailed && a.conn != nil {
			p.noteTried(a.conn.link.Origin)
			p.noteTimeout(a.conn.link.Origin, a.err)
		}
	}
	if best.err == nil {
		best.conn.tried = append(best.conn.tried, p.tried...)
	}
}

// openAt reads the SDP at one origin of the search s. It may be called concurrently.
func (p *reconnectSupervisor) openAt(
	ctx context.Context, origin string, s *search.Search, mayBeUnknown bool,
) (a attempt) {
	defer proxy.Recover(p.feed.Log, proxy.ScopeSource, a.abort)
	a = p.dialAt(ctx, origin, s)
	if a.err == nil {
		a.conn.mayBeUnknown = mayBeUnknown
		a.err = a.conn.open(ctx)
	}
	return a
}

// dialAt returns a session at one origin of the search s, which has yet to be opened.
func (p *reconnectSupervisor) dialAt(ctx context.Context, origin string, s *search.Search) attempt {
	link, err := p.feed.Upstream.DialRTSP(ctx, proxy.DialRequest{
		Path: p.feed.Path, Direct: true, Origin: origin, AnySource: true, Prefer: p.forwardedTo(),
	})
	if err != nil {
		return attempt{err: proxy.Refused(err)}
	}
	link.Search = s
	return attempt{conn: p.newSession(link, nil)}
}

// startAnywhere calls start with conn. Many origins find that they are full only at SETUP or PLAY, so after such a
// refusal it goes through the others. It returns the connection that plays, or else a closed one.
func (p *reconnectSupervisor) startAnywhere(
	ctx context.Context, conn *upstreamSession, start func(*upstreamSession) error,
) (*upstreamSession, error) {
	err := start(conn)
	if err == nil || conn.link.Search == nil || !isRemoteError(err) {
		return conn, err
	}
	best := search.Run(ctx, conn.link.Search, attempt{conn, err}.result(), search.Request[attempt]{
		Ask: func(ctx context.Context, origin string) (attempt, search.Answer) {
			a := p.openAt(ctx, origin, conn.link.Search, false)
			if a.err != nil {
				return a, answerInPlaceOf(a.err)
			}
			if a.conn.sdp.IsVOD() || p.hasPlayed && a.conn.checkTracks(p.feed.SDP) != nil {
				a.conn.release()
				return attempt{a.conn, err}, search.Answer{}
			}
			p.noteOpened(a.conn, nil)
			a.err = start(a.conn)
			return a, live.AnswerOf(a.err)
		},
		Discard: func(attempt) {}, IsSequential: true, // only the last attempt can be open
	}).Value
	if best.conn == nil {
		best.conn = conn
	}
	return best.conn, best.err
}

// answerInPlaceOf is live.AnswerOf for a search that follows no redirects.
func answerInPlaceOf(err error) search.Answer {
	if redirectTarget(err) != nil {
		return search.Answer{}
	}
	return live.AnswerOf(err)
}

// forViewers converts the refusal of an -origin to what viewers should get. A rejected login is the edge's problem,
// unless the edge has sent none, or the origin has checked a key in the viewer's query.
func (s *upstreamSession) forViewers(err error) error {
	if s.isRTMPOrigin() {
		err = live.ExplainHandshake(s.sup.feed.Origins, s.link.Origin, err)
	}
	isAnonymous := s.link.URL.User == nil
	isViewerRefused := isAnonymous || s.sup.feed.OriginQuery() != "" || s.sup.feed.HasCredential()
	if s.isRTMPOrigin() && live.IsLoginRefused(err) && isViewerRefused {
		return &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.Unwrap(err)}
	}
	res, ok := errors.AsType[*rtspclient.StatusError](err)
	if !ok || s.isPeer() || s.sup.feed.IsInput() || s.sup.isSource() {
		return err
	}
	switch {
	case res.Code == http.StatusUnauthorized && isAnonymous:
		return &proxy.Refusal{
			Reason: proxy.Forbidden, Err: fmt.Errorf("%w: %w", live.ErrViewerChallenged, errors.Unwrap(err)),
			Detail: "the origin requires credentials, which only RTSP viewers can pass to it",
		}
	case res.Code == http.StatusForbidden && isViewerRefused,
		res.Code == http.StatusUnauthorized && s.sup.feed.IsGuarded():
		return &proxy.Refusal{Reason: proxy.Forbidden, Err: errors.Unwrap(err)}
	case live.AnswerOf(err).Verdict == search.Full && res.Code != http.StatusServiceUnavailable:
		return &proxy.Refusal{Reason: proxy.Full, RetryAfter: max(res.RetryAfter, retryAfter), Err: errors.Unwrap(err)}
	}
	return err
}
