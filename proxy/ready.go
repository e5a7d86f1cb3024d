package proxy

import (
	"errors"
	"strings"
)

// JoinReadiness combines results of Part.Ready. If any is a real failure, it omits the DegradedError errors, because
// errors.As would find one of them and treat the whole result as ready.
func JoinReadiness(errs ...error) error {
	var failed []error
	var degraded []string
	for _, err := range errs {
		if err == nil {
			continue
		}
		if d, ok := errors.AsType[DegradedError](err); ok {
			degraded = append(degraded, d.Error())
		} else {
			failed = append(failed, err)
		}
	}
	if len(failed) == 0 && len(degraded) > 0 {
		return DegradedError(strings.Join(degraded, "; "))
	}
	return errors.Join(failed...)
}
