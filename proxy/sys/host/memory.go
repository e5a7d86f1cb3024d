// Package host has what depends on the machine and its operating system: control groups, memory budgets, disk space,
// the limit of file descriptors, and file names.
package host

import "sync"

var memory = sync.OnceValue(readMemory)

// Memory returns the bytes available to this process: the machine's RAM or the cgroup's limit, whichever is lower. It
// returns 0 if that is unknown.
func Memory() int64 { return memory() }

// fullBudgetMemory is the memory from which on all budgets have their full size. Together they are then about half of
// it.
const fullBudgetMemory = 2 << 30

// Budget returns the limit of a cache or buffer that may have full bytes on a large host. On a smaller one, all
// budgets shrink in proportion to Memory.
func Budget(full int64) int64 { return scale(full, Memory()) }

func scale(full, memory int64) int64 {
	if memory == 0 || memory >= fullBudgetMemory {
		return full
	}
	return int64(float64(full) * float64(memory) / fullBudgetMemory)
}
