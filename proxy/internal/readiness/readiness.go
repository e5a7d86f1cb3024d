// Package readiness has the rule that the health checks of the admin API and of the viewers' ports share.
package readiness

import (
	"errors"
	"slices"

	"weir/proxy"
)

// IsOverloadAlone reports whether err, and each error that it joins, is a refusal for overload.
func IsOverloadAlone(err error) bool {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		return !slices.ContainsFunc(joined.Unwrap(), func(err error) bool { return !IsOverloadAlone(err) })
	}
	r, ok := errors.AsType[*proxy.Refusal](err)
	return ok && r.Reason == proxy.Overloaded
}
