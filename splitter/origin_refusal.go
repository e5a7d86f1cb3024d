package splitter

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/rtspclient"
	"weir/proxy/wire"
)

// A shortError is one that quotes an origin, who may say much.
type shortError struct{ error }

func (e shortError) Error() string {
	s := e.error.Error()
	if len(s) > maxQuote {
		s = strings.ToValidUTF8(s[:maxQuote], "") + "…"
	}
	return s
}

func (e shortError) Unwrap() error { return e.error }

// maxQuote bounds what is logged of what an origin says, in bytes.
const maxQuote = 300

// refusal says no for an origin's sake.
func refusal(err error) *proxy.Refusal {
	r := refusalOf(err)
	if r.Err != nil {
		r.Err = shortError{r.Err}
	}
	return r
}

func refusalOf(err error) *proxy.Refusal {
	var answer *rtspclient.StatusError
	var ne net.Error
	retry := 5 * time.Second
	switch {
	case errors.As(err, &answer):
		return &proxy.Refusal{Reason: reason(answer.Code), RetryAfter: retryFor(answer.Code), Err: err}
	case errors.Is(err, rtspclient.ErrBadResponse), errors.Is(err, wire.ErrMalformed):
		return &proxy.Refusal{Reason: proxy.OriginBad, Err: err}
	case errors.As(err, &ne) && ne.Timeout(), errors.Is(err, context.DeadlineExceeded):
		return &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retry, Err: err}
	}
	var r *proxy.Refusal
	if errors.As(err, &r) {
		return r
	}
	return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retry, Err: err}
}

// reason is what an origin's status code means to a viewer of the edge.
func reason(code int) proxy.Reason {
	switch code {
	case 404, 410:
		return proxy.NotFound
	case 401, 403:
		return proxy.OriginRefused
	case 453, 503:
		return proxy.OriginDown
	default:
		return proxy.OriginBad
	}
}

func retryFor(code int) time.Duration {
	if reason(code) == proxy.OriginDown {
		return 5 * time.Second
	}
	return 0
}
