package origin

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/playlist"
	"weir/proxy/search"
)

// maxSignalingBody limits the SDP of a WHEP or WHIP request that is kept for a second origin.
const maxSignalingBody = 64 << 10

// isSignaling reports whether req starts, updates or ends a WHEP or WHIP session (RFC 9725 §4). Unlike other writes,
// it may be repeated at another origin after a refusal.
func isSignaling(req *http.Request) bool {
	switch kind := req.Header.Get("Content-Type"); req.Method {
	case http.MethodPost:
		return strings.HasPrefix(kind, "application/sdp")
	case http.MethodPatch:
		return strings.HasPrefix(kind, "application/trickle-ice-sdpfrag")
	case http.MethodDelete:
		return strings.Contains(req.URL.Path, "/whep/") || strings.Contains(req.URL.Path, "/whip/")
	}
	return false
}

// withRepeatableBody returns req, or a copy with GetBody if it is a signaling request with a small body.
func withRepeatableBody(req *http.Request) (*http.Request, error) {
	isSmall := req.ContentLength > 0 && req.ContentLength <= maxSignalingBody
	if !isSmall || req.GetBody != nil || !isSignaling(req) {
		return req, nil
	}
	defer req.Body.Close() //nolint:errcheck // required by http.RoundTripper
	text := make([]byte, req.ContentLength)
	if _, err := io.ReadFull(req.Body, text); err != nil {
		return nil, &proxy.Refusal{Reason: proxy.BadRequest, Err: err}
	}
	out := *req
	out.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(text)), nil }
	out.Body, _ = out.GetBody()
	return &out, nil
}

// resourceOf returns what req asks for. ok is false if it must not be repeated at other origins.
func (hr *httpRouter) resourceOf(req *http.Request, body *httpclient.RetryableBody) (r search.Resource, ok bool) {
	if !isGetOrHead(req) && !isSignaling(req) || !body.IsEmpty() && req.GetBody == nil {
		return r, false
	}
	r.Path = req.URL.Path
	if hr.opts.Host == "preserve" {
		r.Host = req.Host
	}
	switch kind := playlist.Of(r.Path); {
	case req.Method == http.MethodPost, hr.streams.IsManifest(r.Path):
		r.Kind, r.Query = search.Manifest, consistency.SelectingQuery(req.URL)
	case playlist.MayBeContinuous(r.Path):
		r.Kind = search.Stream
	case !isGetOrHead(req), kind.IsStreamResource(), kind == playlist.Numbered:
		r.Kind = search.Segment
	}
	return r, true
}

// An httpAttempt is the outcome of a request at one origin: a response or an error.
type httpAttempt struct {
	originResponse
	err error
}

func (a httpAttempt) forTracker() consistency.Response {
	return consistency.Response{Response: a.res, Origin: a.o.name}
}

// answer classifies the attempt. Errors have already been counted against the origin.
func (a httpAttempt) answer() search.Answer {
	switch {
	case errors.Is(a.err, errLoginDelayed):
		return search.Answer{Verdict: search.Refuses, IsLogin: true}
	case a.err != nil && proxy.Refused(a.err).Reason == proxy.Full: // by its max option or its agent
		return search.Answer{Verdict: search.Full}
	case a.err != nil:
		return search.Answer{Verdict: search.Broken}
	}
	answer := search.OfHTTP(a.res)
	answer.IsLogin = a.res.StatusCode == http.StatusUnauthorized && a.o.HasCredentials()
	return answer
}

var errAtLimit = &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}

// needsSearch reports whether the search decides what follows the attempt a. Otherwise the next candidate is tried,
// with hedging, or the attempt is final.
func (rr *retryableRequest) needsSearch(a httpAttempt) bool {
	switch {
	case rr.search == nil || rr.fallback != nil:
		return false
	case a.err != nil:
		return errors.Is(a.err, errLoginDelayed) || rr.canRetry(a.err) && rr.search.Location.IsPartial(time.Now())
	case !rr.router.opts.Failover.Has("http"): // segments then stay at their playlist's origin
		return !playlist.IsSegmentName(rr.req.URL.Path) || a.answer().Verdict != search.Lacks
	}
	return a.answer().Verdict == search.Lacks || !download.IsOtherVersion(rr.req, a.res)
}

// runSearch returns first if it settles the request, and otherwise the best attempt at any origin.
func (rr *retryableRequest) runSearch(first httpAttempt, candidates *searchPool) httpAttempt {
	rr.search.Pool = candidates
	s := &httpSearch{rr: rr, first: first, candidates: candidates}
	answer := first.answer()
	s.isStalled = first.err == nil && rr.stream.SeeksLivePlaylist(first.forTracker())
	if s.isStalled {
		answer.Verdict = search.Lacks
	}
	if answer.Verdict != search.Served {
		for _, o := range rr.log.tried {
			candidates.q.avoid = append(candidates.q.avoid, o.name)
		}
	}
	best := search.Run(rr.req.Context(), rr.search,
		search.Result[httpAttempt]{Origin: first.o.name, Answer: answer, Value: first},
		search.Request[httpAttempt]{
			Ask: s.ask, Discard: httpAttempt.close, IsOptional: s.isStalled, Session: rr.session,
			IsSequential: !isGetOrHead(rr.req) || !rr.body.IsEmpty() || rr.req.Header.Get("Upgrade") != "",
		})
	if best.Value.err != nil {
		rr.log.errs = append(rr.log.errs, best.Value.err)
	}
	if len(s.tried) == 0 {
		return best.Value
	}
	rr.log.tried = append(rr.log.tried, s.tried...)
	streams, isFound := rr.router.streams, best.Verdict == search.Served
	if answer.Verdict == search.Lacks && !s.isStalled {
		streams.CountSearch(isFound)
	}
	if isFound && rr.session == search.UnknownSession {
		streams.AdoptSessions(rr.req, rr.search.Resource.Pool, best.Origin)
	}
	return best.Value
}

// An httpSearch repeats a request at the origins that a search names.
type httpSearch struct {
	rr         *retryableRequest
	candidates *searchPool
	first      httpAttempt
	isStalled  bool // first is a stalled playlist

	mu    sync.Mutex
	tried []*origin
}

// ask implements [search.Request.Ask].
func (s *httpSearch) ask(ctx context.Context, name string) (a httpAttempt, answer search.Answer) {
	a.o, a.err = s.candidates.named(name), &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter}
	defer proxy.Recover(s.rr.router.log, proxy.ScopeHTTP, nil)
	if a.o == nil {
		return a, answer
	}
	s.mu.Lock()
	s.tried = append(s.tried, a.o)
	s.mu.Unlock()
	a.res, a.err = s.send(ctx, a.o)
	answer = a.answer()
	isNoBetter := s.isStalled && answer.Verdict == search.Served &&
		!s.rr.stream.CanReplace(a.forTracker(), s.first.forTracker())
	if isNoBetter {
		answer.Verdict = search.Lacks
	}
	return a, answer
}

func (s *httpSearch) send(ctx context.Context, o *origin) (*http.Response, error) {
	if o.isAtLimit() {
		return nil, errAtLimit
	}
	body, err := s.rr.body.Next(s.rr.req.GetBody)
	if err != nil {
		return nil, err
	}
	out := s.rr.router.originRequest(s.rr.req, o).WithContext(ctx)
	out.Body = body
	s.rr.stream.DropSkipDirective(o.name, out.URL)
	return s.rr.send(o, out, s.timeoutAt(o))
}

// timeoutAt limits the wait for o while a response is at hand that is worth serving soon. Otherwise o gets as long as
// the first origin, because it may have to start the stream.
func (s *httpSearch) timeoutAt(o *origin) httpclient.HeaderTimeout {
	isMissingSegment := s.rr.search.Resource.Kind == search.Segment && s.first.answer().Verdict == search.Lacks
	if !s.isStalled && !isMissingSegment {
		return httpclient.HeaderTimeout{}
	}
	return s.rr.timeoutBeside(s.first.originResponse, o)
}

// outwaits reports whether a slow origin is worth waiting for, when another one has given the response res. One that
// lacks a stream says nothing about the slow one, which may be starting it on demand.
func (rr *retryableRequest) outwaits(res *http.Response) bool {
	isStream := rr.search.Resource.Kind == search.Manifest || rr.search.Resource.Kind == search.Stream
	return isStream && search.OfHTTP(res).Verdict == search.Lacks
}

// remember records what the response to serve says about later requests: the sessions that it starts, and the origin
// of the segments that it lists. It also lists a progressive stream for operators.
func (rr *retryableRequest) remember(o *origin, res *http.Response, pool *pool) {
	response := consistency.Response{Response: res, Origin: o.name}
	rr.router.streams.RecordCreated(rr.req, pool.id, response)
	rr.stream.RecordSessions(rr.req, response)
	if segment := response.LastSegment(rr.req.URL); segment != "" && rr.search != nil {
		rr.search.Lists(segment)
	}
	if rr.search != nil && isProgressive(rr.search.Resource, res) {
		o.listStream(rr.req.Context(), rr.req.URL.Path)
	}
}

// isProgressive reports whether res is media of unknown length, such as an Icecast mount, whose name need not show it.
func isProgressive(r search.Resource, res *http.Response) bool {
	if res.StatusCode != http.StatusOK || res.ContentLength >= 0 {
		return false
	}
	kind, _, _ := strings.Cut(res.Header.Get("Content-Type"), "/")
	isMedia := kind == "audio" || kind == "video" || res.Header.Get("Icy-Name") != ""
	return r.Kind == search.Stream || r.Kind == search.File && isMedia
}
