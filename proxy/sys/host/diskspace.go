package host

// This file measures file systems.

import "math"

// unlimited is the free space of a file system that cannot be measured. Only a write then finds that it is full.
const unlimited = math.MaxInt64 / 2
