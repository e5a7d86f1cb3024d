package shed

import (
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/sys/host"
)

// A cpuSampler measures the CPU of this process. It is not safe for concurrent use.
type cpuSampler struct {
	group   host.Cgroup
	quota   float64
	quotaAt time.Time
}

func newCPUSampler() func(time.Time) CPUSample {
	s := &cpuSampler{group: host.CgroupOf("cpu")}
	return s.sample
}

func (s *cpuSampler) sample(now time.Time) CPUSample {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return CPUSample{}
	}
	used := time.Duration(u.Utime.Nano() + u.Stime.Nano())
	if now.Sub(s.quotaAt) >= time.Second {
		s.quota, s.quotaAt = s.group.CPUQuota(), now
	}
	procs := float64(runtime.GOMAXPROCS(0)) // the runtime rounds the quota up, and to at least 2
	return CPUSample{Used: used, Allowed: min(procs, s.quota), Delay: runQueueDelay()}
}

// runQueueDelay measures one passage through Go's global run queue, where a viewer's goroutine waits once its socket is
// ready.
func runQueueDelay() time.Duration {
	began := time.Now()
	runtime.Gosched()
	return time.Since(began)
}
