package origin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"weir/proxy"
)

// worthAnother reports whether another origin may know better than an answer
// says. 501 and others are about the request.
func shouldRetry(req *http.Request, res *http.Response) bool {
	return (req.Method == http.MethodGet || req.Method == http.MethodHead) && isServerFailure(res.StatusCode)
}

func isServerFailure(code int) bool {
	switch code {
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return false
}

// A trip is one request on its way to one origin after the other.
type retryRequest struct {
	b    *Balancer
	req  *http.Request
	body *retryableBody

	pool    *pool          // of those who may be asked for the same; nil if nobody else may
	stream  *streamRequest // nil if its origins are not compared
	timeout headerTimeout  // for the next answer

	hardTimeout time.Duration // until an origin's header; 0 for none
	start       time.Time

	mirrored bool // there are others who may have the same file

	log      attemptLog
	fallback *http.Response // the best of those that were passed over
	spent    int            // for how many origins that were asked for a file which others have not
}

// A record is which origins were asked, and what went wrong.
type attemptLog struct {
	tried  []*origin
	failed []*origin // that gave bad answers
	errs   []error
}

func (r *attemptLog) add(more attemptLog) {
	r.tried = append(r.tried, more.tried...)
	r.failed = append(r.failed, more.failed...)
	r.errs = append(r.errs, more.errs...)
}

func (rr *retryRequest) attempt(o *origin) (*http.Response, error) {
	out := rr.b.originRequest(rr.req, o)
	var err error
	if out.Body, err = rr.body.next(rr.req.GetBody); err != nil {
		rr.log.errs = append(rr.log.errs, err)
		return nil, err
	}
	rr.log.tried = append(rr.log.tried, o)
	rr.dropSkipDirective(o, out)
	res, err := rr.send(o, out, rr.timeout)
	if err != nil {
		rr.log.errs = append(rr.log.errs, err)
	}
	return res, err
}

// send asks an origin; two may be asked at once.
func (rr *retryRequest) send(o *origin, out *http.Request, w headerTimeout) (*http.Response, error) {
	began := time.Now()
	w.hard = rr.hardTimeout
	res, err := rr.b.send(o, out, w)
	if err != nil {
		return nil, err
	}
	if rr.stream == nil || !rr.stream.blocking {
		o.headerLatency.observe(time.Since(began))
	}
	if err := rr.scanResponse(o, out, res, w.soft > 0); err != nil {
		return nil, err
	}
	return res, nil
}

// seeks reports whether another origin is asked for the file of which a piece is wanted, since
// this one has another, or none. What is not found is paid for.
func (rr *retryRequest) seeksOtherVersion(res *http.Response) bool {
	if rr.pool == nil || !isOtherVersion(rr.req, res) || !rr.b.streams.spend(rr.pool, time.Now()) {
		return false
	}
	rr.spent++
	return true
}

// What an answer is worth, the least first.
const (
	rankServerError = iota // of the origin's own
	rankClientError        // about what is asked for: that there is none
	rankSuccess
)

func responseRank(res *http.Response) int {
	switch {
	case res.StatusCode < http.StatusBadRequest:
		return rankSuccess
	case !isServerFailure(res.StatusCode):
		return rankClientError
	}
	return rankServerError
}

// setAside keeps an answer for want of a better one, unless there is a better one already. Where
// nobody has the file that is read, its reader gets another one from the beginning.
func (rr *retryRequest) keepFallback(res *http.Response) {
	if rr.discardIfWorse(res) {
		return
	}
	rr.closeFallback()
	rr.fallback = res
}

// outdone reports whether an answer is worse than what was set aside: then nobody reads it.
func (rr *retryRequest) discardIfWorse(res *http.Response) bool {
	if rr.fallback == nil || responseRank(rr.fallback) <= responseRank(res) {
		return false
	}
	res.Body.Close() //nolint:errcheck // nobody reads it
	return true
}

func (rr *retryRequest) closeFallback() {
	if rr.fallback != nil {
		rr.fallback.Body.Close() //nolint:errcheck // nobody reads it
	}
}

// answered ends the trip with the answer of o. Bad answers count against their
// origins only now that another has done better: else a viewer with a path that no
// origin can serve could have all of them ejected.
func (rr *retryRequest) finish(o *origin, res *http.Response, q originQuery) *http.Response {
	rr.closeFallback()
	if rr.spent > 0 && !isOtherVersion(rr.req, res) { // what is found costs nothing
		rr.b.streams.credit(rr.pool, float64(rr.spent), time.Now())
	}
	if !isServerFailure(res.StatusCode) {
		rr.b.recordSuccess(o)
		for _, bad := range rr.log.failed {
			rr.b.recordFailure(bad, errServerFailure)
		}
	}
	if rr.mirrored {
		rr.b.streams.recordDownload(rr.req, res, o)
	}
	makeResumable(rr.b, rr.req, o, res, q)
	if rr.mirrored && rr.stream == nil {
		rr.b.streams.sniff(rr.req.URL.Path, res)
	}
	return res
}

var errServerFailure = errors.New("answers with an error where others do not")

// repeatable reports whether another origin may be asked after err.
func (rr *retryRequest) canRetry(err error) bool {
	var dial *dialError
	var refused *proxy.Refusal
	switch {
	case errors.As(err, &dial):
		return rr.body.isUnread() || rr.req.GetBody != nil
	case errors.As(err, &refused): // the viewer's fault
		return false
	case isTimeout(err): // it may still be at work on what it was asked to do
		return rr.req.Method == http.MethodGet || rr.req.Method == http.MethodHead
	case rr.body.isEmpty() || rr.req.GetBody != nil:
		return idempotent[rr.req.Method]
	}
	return false
}

// idempotent are the methods of RFC 9110 §9.2.2 and those of WebDAV that read.
var idempotent = map[string]bool{
	http.MethodGet: true, http.MethodHead: true, http.MethodOptions: true, http.MethodTrace: true,
	http.MethodPut: true, http.MethodDelete: true, "PROPFIND": true, "REPORT": true, "SEARCH": true,
}

// failed ends a trip without a good answer.
func (rr *retryRequest) giveUp() (*http.Response, error) {
	if rr.fallback != nil {
		return rr.fallback, nil
	}
	ctx, err := rr.req.Context(), errors.Join(rr.log.errs...)
	var refused *proxy.Refusal
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return nil, ctx.Err() // nobody is left to be told
	case errors.As(err, &refused):
		return nil, refused
	case ctx.Err() != nil || slices.ContainsFunc(rr.log.errs, isTimeout):
		return nil, &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: err}
	case slices.ContainsFunc(rr.log.errs, isAfterDial):
		return nil, &proxy.Refusal{Reason: proxy.OriginBad, RetryAfter: retryAfter, Err: err}
	}
	return nil, dialRefusal(ctx, rr.log.errs)
}

// dialed reports whether an error came after the dial.
func isAfterDial(err error) bool {
	var dial *dialError
	return !errors.As(err, &dial)
}
