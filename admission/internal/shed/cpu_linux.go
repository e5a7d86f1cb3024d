package shed

import (
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/cgroup"
)

// schedstatInterval is the CPU time per thread between two readings of their files, which thus cost under 1% of it.
const schedstatInterval = 5 * time.Millisecond

// A cpuSampler measures the CPU of this process. It is not safe for concurrent use.
type cpuSampler struct {
	group   cgroupStats
	quota   float64
	quotaAt time.Time

	tasks      string        // the directory of the threads
	readAfter  time.Duration // the CPU time at which to read it again
	ran, stood float64       // nanoseconds on a CPU and in a run queue, at the last reading
	share      float64       // of the time in which threads wanted to run, the fraction in which they did
}

func newCPUSampler() func(time.Time) CPUSample {
	s := &cpuSampler{group: cgroupStats{cgroup.Of("cpu")}, tasks: "/proc/self/task", share: 1}
	return s.sample
}

func (s *cpuSampler) sample(now time.Time) CPUSample {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return CPUSample{}
	}
	used := time.Duration(u.Utime.Nano() + u.Stime.Nano())
	if now.Sub(s.quotaAt) >= time.Second {
		s.quota, s.quotaAt = s.group.cpuQuota(), now
	}
	if used >= s.readAfter {
		s.readShare(used)
	}
	procs := float64(runtime.GOMAXPROCS(0)) // the runtime rounds the quota up, and to at least 2
	return CPUSample{Used: used, Allowed: min(procs, s.quota), Available: procs * s.share, Delay: runQueueDelay()}
}

// readShare updates s.share from the kernel's scheduler statistics (Documentation/scheduler/sched-stats.rst). The time
// in a run queue includes that in which the cgroup is throttled.
func (s *cpuSampler) readShare(used time.Duration) {
	threads, _ := os.ReadDir(s.tasks) // without them, the share stays 1
	var ran, stood float64
	for _, t := range threads {
		if f := strings.Fields(readFile(s.tasks + "/" + t.Name() + "/schedstat")); len(f) >= 2 {
			ran += parseNumber(f[0])
			stood += parseNumber(f[1])
		}
	}
	if ran > s.ran && stood >= s.stood { // otherwise a thread has ended
		s.share = (ran - s.ran) / (ran - s.ran + stood - s.stood)
	}
	s.ran, s.stood, s.readAfter = ran, stood, used+time.Duration(len(threads))*schedstatInterval
}

// runQueueDelay measures one passage through Go's global run queue, where a viewer's goroutine waits once its socket is
// ready.
func runQueueDelay() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}
