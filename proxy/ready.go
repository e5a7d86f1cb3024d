package proxy

import (
	"errors"
	"strings"
)

// Worst joins those of some errors of Ready, or nils, that say most: as long as one
// makes the node unready, those that do not are left out, since a Degraded among
// joined errors would make all of them one.
func JoinReadiness(errs ...error) error {
	var failed []error
	var degraded []string
	for _, err := range errs {
		if err == nil {
			continue
		}
		if d, ok := errors.AsType[Degraded](err); ok {
			degraded = append(degraded, d.Error())
		} else {
			failed = append(failed, err)
		}
	}
	if len(failed) == 0 && len(degraded) > 0 {
		return Degraded(strings.Join(degraded, "; "))
	}
	return errors.Join(failed...)
}
