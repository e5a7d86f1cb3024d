package shed

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"time"

	"weir/proxy/sys/host"
)

// If the process has more than manyFiles open files, it counts them only once per manyFilesInterval, because listing
// 10,000 takes about 10 ms.
const (
	manyFiles         = 1000
	manyFilesInterval = 5 * time.Second
)

// A resourceSampler measures the memory and file descriptors of this process. It is not safe for concurrent use.
type resourceSampler struct {
	totalMemory int64 // of the machine, in bytes; 0 if unknown
	open        int   // open files at the last count
	counted     time.Time
}

func newSampler() func(time.Time) Utilization {
	m, memory := &resourceSampler{totalMemory: totalMemory()}, host.CgroupOf("memory")
	return func(now time.Time) Utilization {
		return Utilization{m.memory(memory), m.files(now)}
	}
}

// totalMemory reads /proc/meminfo, which unlike sysinfo(2) has the limit of an LXC container.
func totalMemory() int64 {
	var kilobytes int64
	text, _ := os.ReadFile("/proc/meminfo")
	if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kilobytes); err != nil {
		return 0
	}
	return kilobytes << 10
}

// memory returns the memory usage in percent: of the fullest cgroup, or without a limit, RSS relative to physical
// memory. It reads the limits each time, since a container can be resized.
func (s *resourceSampler) memory(g host.Cgroup) float64 {
	if fraction, isLimited := g.MemoryUsage(cmp.Or(s.totalMemory, math.MaxInt64)); isLimited {
		return 100 * fraction
	}
	var size, resident int64 // in pages; see proc_pid_statm(5)
	text, _ := os.ReadFile("/proc/self/statm")
	if _, err := fmt.Sscan(string(text), &size, &resident); err != nil || s.totalMemory == 0 {
		return unknown
	}
	return 100 * float64(resident) * float64(os.Getpagesize()) / float64(s.totalMemory)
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
