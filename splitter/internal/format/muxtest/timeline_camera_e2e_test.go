//go:build e2e

package muxtest

import (
	"fmt"
	"math"
)

func (c *unsteadyCamera) add(to *[]disturbance, what string, at, size float64) {
	*to = append(*to, disturbance{at, size})
	c.log = append(c.log, fmt.Sprintf("%.2f s: %s %.3f", at, what, size))
}

// anySize returns a step in either direction, between 10 ms and 6 hours.
func (c *unsteadyCamera) anySize() float64 {
	return pick(c.Rand, -0.01, 0.01) * math.Pow(2e6, c.Float64())
}
