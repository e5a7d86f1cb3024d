package proxy

// This file has the rule that the health checks of the admin API and of the viewers' ports share.

import (
	"errors"
	"slices"
)

// A PartError is the error of a failed readiness check. It names the part, so that a health check can exclude it.
type PartError struct {
	Part string
	Err  error
}

func (e *PartError) Error() string { return e.Err.Error() }
func (e *PartError) Unwrap() error { return e.Err }

// JoinedErrors returns the errors that err joins, or nil if it is a single one.
func JoinedErrors(err error) []error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return joined.Unwrap()
	}
	return nil
}

// IsOverloadAlone reports whether err, and each error that it joins, is a refusal for overload.
func IsOverloadAlone(err error) bool {
	if joined := JoinedErrors(err); joined != nil {
		return !slices.ContainsFunc(joined, func(err error) bool { return !IsOverloadAlone(err) })
	}
	r, ok := errors.AsType[*Refusal](err)
	return ok && r.Reason == Overloaded
}
