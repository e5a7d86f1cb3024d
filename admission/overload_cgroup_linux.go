package admission

import (
	"math"
	"os"
	"strconv"
	"strings"

	"weir/proxy/cgroup"
)

// A group is a control group, and what its files say.
type cgroupStats struct{ cgroup.Group }

// processors is how many this group may use, infinite without a quota.
func (g cgroupStats) cpuQuota() float64 {
	n := math.Inf(1)
	for dir := range g.Dirs() {
		var quota, period float64
		if g.V1 {
			quota, period = readNumber(dir+"/cpu.cfs_quota_us"), readNumber(dir+"/cpu.cfs_period_us")
		} else if f := strings.Fields(readFile(dir + "/cpu.max")); len(f) == 2 {
			quota, period = parseNumber(f[0]), parseNumber(f[1])
		}
		if quota > 0 && period > 0 { // "max" and -1 are no number
			n = min(n, quota/period)
		}
	}
	return n
}

// memory is the percentage used of the nearest limit, of this group or one that
// it is in; unknown if there is none, or none below what the machine has.
func (g cgroupStats) memory(machine float64) float64 {
	name := "/memory.max"
	if g.V1 {
		name = "/memory.limit_in_bytes"
	}
	for dir := range g.Dirs() {
		limit := readNumber(dir + name)
		if limit > 0 && (machine == 0 || limit < machine) {
			return 100 * g.used(dir) / limit
		}
	}
	return unknown
}

// used is without the pages of files, which the kernel drops when it needs
// memory. Those that were read more than once are no different: a cache that
// sends from disk would look full for ever.
func (g cgroupStats) used(dir string) float64 {
	name, prefix := "/memory.current", ""
	if g.V1 {
		name, prefix = "/memory.usage_in_bytes", "total_"
	}
	stat := readFile(dir + "/memory.stat")
	files := fieldValue(stat, prefix+"inactive_file") + fieldValue(stat, prefix+"active_file")
	return max(readNumber(dir+name)-files, 0)
}

// content is what a file holds; one that cannot be read holds nothing.
func readFile(name string) string {
	text, _ := os.ReadFile(name)
	return string(text)
}

func readNumber(name string) float64 { return parseNumber(strings.TrimSpace(readFile(name))) }

// field is the number behind a name at the beginning of a line, 0 if it is not there.
func fieldValue(text, name string) float64 {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			return parseNumber(f[1])
		}
	}
	return 0
}

// number reads a count, 0 for what is none. A float64 is exact enough for all
// that are there.
func parseNumber(s string) float64 {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0
	}
	return float64(n)
}
