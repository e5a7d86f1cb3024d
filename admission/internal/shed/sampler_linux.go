package shed

import (
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/cgroup"
	"weir/proxy/host"
)

// If the process has more than manyFiles open files, it counts them only once per manyFilesInterval, because listing
// 10,000 takes about 10 ms.
const (
	manyFiles         = 1000
	manyFilesInterval = 5 * time.Second
)

// A resourceSampler measures the resource usage of this process. It is not safe for concurrent use.
type resourceSampler struct {
	cpu         cpuSampleWindow
	totalMemory float64 // bytes; 0 if unknown
	open        int     // open files at the last count
	counted     time.Time
}

func newSampler() func(time.Time) Utilization {
	m := &resourceSampler{totalMemory: 1024 * fieldValue(readFile("/proc/meminfo"), "MemTotal:")}
	cpu, memory := cgroupStats{cgroup.Of("cpu")}, cgroupStats{cgroup.Of("memory")}
	return func(now time.Time) Utilization {
		return Utilization{m.cpuPercent(cpu, now), m.memory(memory), m.files(now)}
	}
}

// cpuPercent returns the CPU usage relative to GOMAXPROCS, or to the cgroup quota if that is lower. The runtime rounds
// the quota up, and to at least 2.
func (s *resourceSampler) cpuPercent(g cgroupStats, now time.Time) float64 {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return unknown
	}
	used := time.Duration(u.Utime.Nano() + u.Stime.Nano())
	return s.cpu.add(cpuTimeSample{now, used}, min(float64(runtime.GOMAXPROCS(0)), g.cpuQuota()))
}

// A cpuSampleWindow holds the CPU time samples of the last five seconds, plus the one before.
type cpuSampleWindow []cpuTimeSample

// cpuTimeSample is one sample of the process's CPU time.
type cpuTimeSample struct {
	at   time.Time
	used time.Duration // CPU time since the process started
}

const cpuSpan = 5 * time.Second

// add records a sample and returns the usage of procs CPUs over the last five seconds, in percent. It returns unknown
// during the first five seconds, when startup work would look like overload.
func (w *cpuSampleWindow) add(t cpuTimeSample, procs float64) float64 {
	*w = append(*w, t)
	// Allow 5% for timer jitter, so that the window spans five ticks.
	for len(*w) > 1 && t.at.Sub((*w)[1].at) >= cpuSpan-cpuSpan/20 {
		*w = append((*w)[:0], (*w)[1:]...)
	}
	first := (*w)[0]
	span := t.at.Sub(first.at)
	if span < cpuSpan-cpuSpan/20 {
		return unknown
	}
	return 100 * float64(t.used-first.used) / (float64(span) * procs)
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
