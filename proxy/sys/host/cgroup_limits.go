package host

import (
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// CPUQuota returns the number of CPUs that the cgroup and its ancestors allow, or +Inf if none has a quota.
func (g Cgroup) CPUQuota() float64 {
	n := math.Inf(1)
	for dir := range g.Dirs() {
		var quota, period int64
		if g.V1 {
			quota, period = readNumber(dir+"/cpu.cfs_quota_us"), readNumber(dir+"/cpu.cfs_period_us")
		} else if f := strings.Fields(readFile(dir + "/cpu.max")); len(f) == 2 {
			quota, period = parseNumber(f[0]), parseNumber(f[1])
		}
		if quota > 0 && period > 0 {
			n = min(n, float64(quota)/float64(period))
		}
	}
	return n
}

// MemoryLimit returns the lowest memory limit of the cgroup and its ancestors in bytes, or math.MaxInt64.
func (g Cgroup) MemoryLimit() int64 {
	limit := int64(math.MaxInt64)
	for dir := range g.Dirs() {
		limit = min(limit, g.memoryLimitOf(dir))
	}
	return limit
}

// MemoryUsage compares the cgroup and each of its ancestors with its own limit, and returns the highest fraction that
// is in use. It reports whether any has a limit below the machine's memory, which is in bytes.
func (g Cgroup) MemoryUsage(machine int64) (fraction float64, isLimited bool) {
	for dir := range g.Dirs() {
		if limit := g.memoryLimitOf(dir); limit < machine {
			fraction = max(fraction, float64(g.memoryUsedBy(dir))/float64(limit))
			isLimited = true
		}
	}
	return fraction, isLimited
}

func (g Cgroup) memoryLimitOf(dir string) int64 {
	names := []string{"/memory.max", "/memory.high"} // above the latter, the kernel throttles
	if g.V1 {
		names = []string{"/memory.limit_in_bytes"}
	}
	limit := int64(math.MaxInt64)
	for _, name := range names {
		if n := readNumber(dir + name); n > 0 {
			limit = min(limit, n)
		}
	}
	return limit
}

// memoryUsedBy leaves out what the kernel can reclaim: the page cache and, where it is reported, cached inodes. That
// includes active pages, or a node that serves from its disk cache would always look full.
func (g Cgroup) memoryUsedBy(dir string) int64 {
	name, reclaimable := "/memory.current", []string{"inactive_file", "active_file", "slab_reclaimable"}
	if g.V1 {
		name, reclaimable = "/memory.usage_in_bytes", []string{"total_inactive_file", "total_active_file"}
	}
	used := readNumber(dir + name)
	for line := range strings.Lines(readFile(dir + "/memory.stat")) {
		if key, value, _ := strings.Cut(line, " "); slices.Contains(reclaimable, key) {
			used -= parseNumber(value)
		}
	}
	return max(used, 0)
}

// readFile returns the contents of a file, or "" if it cannot be read.
func readFile(name string) string {
	text, _ := os.ReadFile(name)
	return string(text)
}

func readNumber(name string) int64 { return parseNumber(readFile(name)) }

// parseNumber returns 0 for anything but a positive integer, such as "max" and -1, which mean no limit.
func parseNumber(s string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(s), 10, 64)
	return max(n, 0)
}
