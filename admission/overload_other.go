//go:build !linux

package admission

import "time"

// newSampler returns a sampler that measures nothing. Load shedding works only on Linux.
func newSampler() func(time.Time) resourceUtilization {
	return func(time.Time) resourceUtilization { return resourceUtilization{unknown, unknown, unknown} }
}
