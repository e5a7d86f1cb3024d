package shed

import (
	"math"
	"os"
	"strconv"
	"strings"

	"weir/proxy/cgroup"
)

// cgroupStats reads the CPU and memory files of a Linux cgroup, v1 or v2.
type cgroupStats struct{ cgroup.Group }

// cpuQuota returns the number of CPUs that the cgroup may use, or +Inf if it has no quota.
func (s cgroupStats) cpuQuota() float64 {
	n := math.Inf(1)
	for dir := range s.Dirs() {
		var quota, period float64
		if s.V1 {
			quota, period = readNumber(dir+"/cpu.cfs_quota_us"), readNumber(dir+"/cpu.cfs_period_us")
		} else if f := strings.Fields(readFile(dir + "/cpu.max")); len(f) == 2 {
			quota, period = parseNumber(f[0]), parseNumber(f[1])
		}
		if quota > 0 && period > 0 { // "max" and -1 parse as 0
			n = min(n, quota/period)
		}
	}
	return n
}

// memory returns the usage as a percentage of the nearest memory limit, of this cgroup or an ancestor. It returns
// unknown if no limit is below the machine's memory.
func (s cgroupStats) memory(machine float64) float64 {
	name := "/memory.max"
	if s.V1 {
		name = "/memory.limit_in_bytes"
	}
	for dir := range s.Dirs() {
		limit := readNumber(dir + name)
		if limit > 0 && (machine == 0 || limit < machine) {
			return 100 * s.used(dir) / limit
		}
	}
	return unknown
}

// used returns the cgroup's memory usage without the page cache, which the kernel can reclaim. Active file pages are
// excluded too, or a node that serves from its disk cache would always look full.
func (s cgroupStats) used(dir string) float64 {
	name, prefix := "/memory.current", ""
	if s.V1 {
		name, prefix = "/memory.usage_in_bytes", "total_"
	}
	stat := readFile(dir + "/memory.stat")
	files := fieldValue(stat, prefix+"inactive_file") + fieldValue(stat, prefix+"active_file")
	return max(readNumber(dir+name)-files, 0)
}

// readFile returns the contents of a file, or "" if it cannot be read.
func readFile(name string) string {
	text, _ := os.ReadFile(name)
	return string(text)
}

func readNumber(name string) float64 { return parseNumber(strings.TrimSpace(readFile(name))) }

// fieldValue returns the number on the line of text that begins with name, or 0.
func fieldValue(text, name string) float64 {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			return parseNumber(f[1])
		}
	}
	return 0
}

// parseNumber parses an unsigned integer, and returns 0 on error. A float64 is precise enough for percentages.
func parseNumber(s string) float64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0
	}
	return float64(n)
}
