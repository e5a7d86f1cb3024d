package host

import (
	"math"

	"golang.org/x/sys/unix"
)

// OpenFileLimit returns how many file descriptors this process may have, or 0 if that is unknown.
func OpenFileLimit() int {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return int(min(limit.Cur, math.MaxInt32))
}

func readMemory() int64 {
	var info unix.Sysinfo_t
	if unix.Sysinfo(&info) != nil {
		return 0
	}
	return min(int64(uint64(info.Totalram)*uint64(info.Unit)), CgroupOf("memory").MemoryLimit())
}
