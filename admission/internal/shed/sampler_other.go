//go:build !linux

package shed

import "time"

// newSampler returns a sampler that measures nothing. Load shedding works only on Linux.
func newSampler() func(time.Time) Utilization {
	return func(time.Time) Utilization { return Utilization{unknown, unknown} }
}

func newCPUSampler() func(time.Time) CPUSample {
	return func(time.Time) CPUSample { return CPUSample{} }
}
