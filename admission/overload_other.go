//go:build !linux

package admission

import "time"

// newSampler returns a sampler that measures nothing. Load shedding works only on Linux.
func newSampler() func(time.Time) processLoad {
	return func(time.Time) processLoad { return processLoad{unknown, unknown, unknown} }
}
