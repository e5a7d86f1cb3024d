package host

import (
	"math"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weir/proxy/cgroup"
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
	return min(int64(uint64(info.Totalram)*uint64(info.Unit)), groupLimit(cgroup.Of("memory")))
}

// groupLimit returns the lowest memory limit of a cgroup and its ancestors.
func groupLimit(g cgroup.Group) int64 {
	names := []string{"memory.max", "memory.high"} // above the latter, the kernel throttles
	if g.V1 {
		names = []string{"memory.limit_in_bytes"}
	}
	limit := int64(math.MaxInt64)
	for dir := range g.Dirs() {
		for _, name := range names {
			b, _ := os.ReadFile(path.Join(dir, name))
			if n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64); err == nil && n > 0 { // skips "max"
				limit = min(limit, n)
			}
		}
	}
	return limit
}
