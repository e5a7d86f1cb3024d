package proxy

// This file has the rule that the health checks of the admin API and of the viewers' ports share.

import (
	"errors"
	"slices"
)

// IsOverloadAlone reports whether err, and each error that it joins, is a refusal for overload.
func IsOverloadAlone(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !IsOverloadAlone(err) })
	}
	r, ok := errors.AsType[*Refusal](err)
	return ok && r.Reason == Overloaded
}
