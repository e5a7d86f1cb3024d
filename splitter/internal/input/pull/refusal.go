package pull

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// A lengthLimitedError limits the length of an error that quotes an origin.
type lengthLimitedError struct{ error }

func (e lengthLimitedError) Error() string {
	s := e.error.Error()
	if len(s) > maxErrorLength {
		s = strings.ToValidUTF8(s[:maxErrorLength], "") + "…"
	}
	return s
}

func (e lengthLimitedError) Unwrap() error { return e.error }

// maxErrorLength is the limit of a lengthLimitedError, in bytes.
const maxErrorLength = 300

// retryAfter is the Retry-After for viewers whose origin is unavailable.
const retryAfter = 5 * time.Second

// toRefusal converts a source's error to the refusal that viewers get.
func toRefusal(err error) *proxy.Refusal {
	r := *classify(err) // a source may return the same refusal to many pulls
	if r.Err != nil {
		r.Err = lengthLimitedError{r.Err}
	}
	return &r
}

func classify(err error) *proxy.Refusal {
	r := &proxy.Refusal{Reason: proxy.OriginDown, Err: err}
	if e, ok := errors.AsType[*live.SourceError](err); ok {
		r.Reason = e.Reason
	} else if e, ok := errors.AsType[net.Error](err); ok && e.Timeout() || errors.Is(err, context.DeadlineExceeded) {
		r.Reason = proxy.OriginSlow
	} else if refused, ok := errors.AsType[*proxy.Refusal](err); ok {
		return refused
	}
	if r.Reason == proxy.OriginDown || r.Reason == proxy.OriginSlow {
		r.RetryAfter = retryAfter
	}
	return r
}
