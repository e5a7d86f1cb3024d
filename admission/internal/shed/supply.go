package shed

import (
	"math"
	"time"
)

const (
	// probeInterval is the time without a backlog after which the process tries twice its measured supply.
	probeInterval = 5 * time.Second

	// Below lightLoad of the allowed CPUs, delays are not caused by viewers, and a refusal would not shorten them. On a
	// large machine that may be all that the process gets, so its viewers must also take less than maxLightLoad CPUs.
	lightLoad    = 0.1
	maxLightLoad = 0.2
)

// A supply is the CPU that the process got when it last asked for more. That is less than it is allowed beside a busy
// neighbor, or under a quota that it cannot read, such as one outside its cgroup namespace.
type supply struct {
	cpus       float64
	measuredAt time.Time // zero if it has always got enough
}

// at returns the CPUs to expect. Like CUBIC's window (RFC 9438), they stay near the measurement, and then grow quickly.
func (s supply) at(now time.Time) float64 {
	if s.measuredAt.IsZero() {
		return math.Inf(1)
	}
	age := float64(now.Sub(s.measuredAt)) / float64(probeInterval)
	return s.cpus * (1 + age*age*age)
}

// isBacklogged reports whether work has queued up in the last interval, although the process got clearly less CPU than
// it is allowed. A shorter delay proves nothing: in a throttled cgroup, even an idle process waits 100 ms. Neither does
// the pause with which a cgroup repays an interval above its quota.
func (h history) isBacklogged() bool {
	usage := max(h.usage(interval), h.usage(shortWindow))
	return h.delay(interval) >= maxDelay && usage < 0.75*h.latest().cpu.Allowed
}

// measureSupply averages the backlogged intervals, since a single one spans two or three periods of a quota.
func (h history) measureSupply() supply {
	var sum, n float64
	for i := range h {
		if past := h[:i+1]; past.isBacklogged() {
			sum += past.usage(interval)
			n++
		}
	}
	return supply{max(sum/n, h.usage(longWindow)), h.latest().at} // a paused process gets nothing
}

// viewerLoad returns the most that the viewers have contributed to the load. The rest is that of the inputs.
func (h history) viewerLoad() float64 {
	return min(h.load(), float64(h.latest().audience.Viewers)*maxViewerCost)
}

// isLight reports whether the process has little to do.
func (h history) isLight() bool {
	return h.load() < lightLoad*h.latest().cpu.Allowed && h.viewerLoad() < maxLightLoad
}

// limit returns the number of CPUs that the process may use. target is a fraction of the allowed CPUs. However small
// the supply is, it leaves maxLightLoad for viewers, or half of a small quota: busy programs in the same cgroup delay
// the process whatever it does, so its usage at such a moment may be far less than it can get.
func (h history) limit(target float64) float64 {
	s := h.latest()
	expected := fullTarget * max(s.supply.at(s.at), h.load())
	floor := h.load() - h.viewerLoad() + min(s.cpu.Allowed/2, maxLightLoad)
	return min(target*s.cpu.Allowed, max(expected, floor))
}
