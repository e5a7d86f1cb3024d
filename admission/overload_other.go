//go:build !linux

package admission

import "time"

// newSampler measures nothing: elsewhere nobody is shed.
func newSampler() func(time.Time) resourceUsage {
	return func(time.Time) resourceUsage { return resourceUsage{unknown, unknown, unknown} }
}
