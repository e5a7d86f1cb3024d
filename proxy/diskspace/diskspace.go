// Package diskspace measures file systems. It is internal to Weir, and its API may change.
package diskspace

import "math"

// unlimited is the free space of a file system that cannot be measured. Only a write then finds that it is full.
const unlimited = math.MaxInt64 / 2
