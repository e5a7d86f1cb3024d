package shed

import (
	"os"
	"strings"
	"time"

	"weir/proxy/cgroup"
	"weir/proxy/host"
)

// If the process has more than manyFiles open files, it counts them only once per manyFilesInterval, because listing
// 10,000 takes about 10 ms.
const (
	manyFiles         = 1000
	manyFilesInterval = 5 * time.Second
)

// A resourceSampler measures the memory and file descriptors of this process. It is not safe for concurrent use.
type resourceSampler struct {
	totalMemory float64 // bytes; 0 if unknown
	open        int     // open files at the last count
	counted     time.Time
}

func newSampler() func(time.Time) Utilization {
	m := &resourceSampler{totalMemory: 1024 * fieldValue(readFile("/proc/meminfo"), "MemTotal:")}
	memory := cgroupStats{cgroup.Of("memory")}
	return func(now time.Time) Utilization {
		return Utilization{m.memory(memory), m.files(now)}
	}
}

// memory returns the memory usage in percent: of the cgroup limit, or without one, RSS relative to physical memory.
func (s *resourceSampler) memory(g cgroupStats) float64 {
	if percent := g.memory(s.totalMemory); percent >= 0 {
		return percent
	}
	f := strings.Fields(readFile("/proc/self/statm")) // the second field is RSS in pages; see proc_pid_statm(5)
	if len(f) < 2 || s.totalMemory == 0 {
		return unknown
	}
	return 100 * parseNumber(f[1]) * float64(os.Getpagesize()) / s.totalMemory
}

func (s *resourceSampler) files(now time.Time) float64 {
	limit := host.OpenFileLimit()
	if limit == 0 {
		return unknown
	}
	if s.open < manyFiles || now.Sub(s.counted) >= manyFilesInterval {
		s.open, s.counted = openFiles(), now
	}
	if s.open == 0 {
		return unknown
	}
	return 100 * float64(s.open) / float64(limit)
}

// openFiles returns the number of open file descriptors, or 0 if unknown. Since Linux 6.2 that is the size of
// /proc/self/fd. Older kernels report 0, so the directory is listed.
func openFiles() int {
	if i, err := os.Stat("/proc/self/fd"); err == nil && i.Size() > 0 {
		return int(i.Size())
	}
	return countFiles()
}

func countFiles() int {
	d, err := os.Open("/proc/self/fd")
	if err != nil {
		return 0
	}
	defer d.Close()
	n := -1 // do not count d itself
	for {
		names, err := d.Readdirnames(1000)
		n += len(names)
		if err != nil {
			return max(n, 0)
		}
	}
}
