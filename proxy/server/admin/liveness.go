package admin

import (
	"context"
	"fmt"
	"net/http"
	"runtime/pprof"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

const (
	pingInterval = time.Second
	// maxMissedPings is how many ping intervals a component's Ping may take before the component counts as deadlocked.
	// The limit is in timer ticks, not elapsed time, so that a suspended or CPU-starved process does not look
	// deadlocked.
	maxMissedPings = 10
	// maxStackDump limits the goroutine stacks in the log, in bytes.
	maxStackDump = 256 << 10
)

// A livenessProbe detects a deadlock in one part. At most one Ping is in flight.
type livenessProbe struct {
	pinger proxy.LivenessChecker
	missed atomic.Int64 // ticks since the current Ping began; 0 if none is in flight
}

// newProbes returns a probe for each part that is a [proxy.LivenessChecker], by name.
func newProbes(parts []NamedPart) map[string]*livenessProbe {
	probes := map[string]*livenessProbe{}
	for _, p := range parts {
		if pinger, ok := p.Part.(proxy.LivenessChecker); ok {
			probes[p.Name] = &livenessProbe{pinger: pinger}
		}
	}
	return probes
}

// tick calls the component's Ping in the background, unless the previous call is still running. It returns true only on
// the tick at which that call becomes overdue.
func (p *livenessProbe) tick() bool {
	n := p.missed.Add(1)
	if n == 1 {
		go p.ping() // not waited for: a deadlocked part must not block shutdown
	}
	return n == maxMissedPings+1
}

func (p *livenessProbe) ping() {
	p.pinger.Ping()
	p.missed.Store(0)
}

// isStuck reports whether the current Ping is overdue. A nil probe is never stuck.
func (p *livenessProbe) isStuck() bool { return p != nil && p.missed.Load() > maxMissedPings }

// probeLiveness pings the parts until ctx is done.
func (a *Admin) probeLiveness(ctx context.Context) {
	for ctx.Err() == nil {
		for name, p := range a.probes {
			if p.tick() {
				a.log.Error("component is not responding, probably a deadlock; restart Weir and report this bug",
					zap.String("part", name), zap.String("goroutines", goroutineStacks()))
			}
		}
		proxy.Sleep(ctx, pingInterval)
	}
}

// goroutineStacks returns the stacks of all goroutines, with identical ones merged.
func goroutineStacks() string {
	var b strings.Builder
	pprof.Lookup("goroutine").WriteTo(&b, 1) //nolint:errcheck // a Builder does not fail
	return b.String()[:min(b.Len(), maxStackDump)]
}

// Live returns an error that names each [proxy.LivenessChecker] whose Ping has not returned for 10 s, or nil if there
// is none. It never blocks. The parts are pinged only while Run runs.
func (a *Admin) Live() error {
	var stuck []string
	for _, p := range a.conf.Parts {
		if a.probes[p.Name].isStuck() {
			stuck = append(stuck, p.Name)
		}
	}
	if stuck == nil {
		return nil
	}
	return fmt.Errorf("not responding: %s", strings.Join(stuck, ", "))
}

// livez fails only for a deadlock. It ignores readiness, because a restart would not bring back an origin.
func (a *Admin) livez(w http.ResponseWriter, _ *http.Request) {
	if err := a.Live(); err != nil {
		writeText(w, http.StatusServiceUnavailable, err.Error()+"\n")
		return
	}
	writeText(w, http.StatusOK, "ok\n")
}
