package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
	"weir/proxy"
)

// A monitoredService is a service with its probe and health state. Agent.mu guards the state.
type monitoredService struct {
	Service
	bit    uint32 // the service's bit in Report.Well
	kind   string
	probe  health.Probe // used only by the probe goroutine
	target health.Target

	health           health.Health
	since            time.Time // time of the last change of health
	lastErr          string
	lastErrAt        time.Time
	probes, failures uint64
	probeDuration    time.Duration
	connections      int
}

// newMonitoredService returns a service that starts as unhealthy. A successful first probe marks it healthy; after a
// failure, it takes rise successes.
func newMonitoredService(s Service, index int, p health.Probe, rise int) *monitoredService {
	w := &monitoredService{Service: s, bit: 1 << index, kind: p.Kind, probe: p}
	w.target = health.Target{URL: &url.URL{Scheme: s.Proto, Host: s.Addr}, Addr: s.Addr}
	if proxy.Schemes[s.Proto].TLS {
		// The certificate is issued for the public name, which is rarely the name that the agent dials. The probe sends
		// no secrets, and edges verify the certificate themselves.
		w.target.TLS = &tls.Config{ServerName: w.target.URL.Hostname(), InsecureSkipVerify: true}
	}
	w.health = health.Health{Down: true, Good: rise - 1}
	return w
}

func (m *monitoredService) isHealthy() bool { return !m.health.Down }

// problem describes why the service is unhealthy. It is empty for a healthy service.
func (m *monitoredService) problem() string {
	switch {
	case m.isHealthy():
		return ""
	case !m.health.Known:
		return "has not been probed yet"
	}
	return "is unhealthy: " + m.lastErr
}

// probeLoop probes a service until ctx is done.
func (a *Agent) probeLoop(ctx context.Context, w *monitoredService) {
	w.target.Dial = a.healthCheckConns.dial
	for {
		a.probe(ctx, w)
		a.mu.Lock()
		pause := w.health.NextInterval(a.opts.Check)
		a.mu.Unlock()
		if !health.Sleep(ctx, pause) {
			return
		}
	}
}

// probe runs one health check of a service and records the result.
func (a *Agent) probe(ctx context.Context, w *monitoredService) {
	pctx, cancel := context.WithTimeout(ctx, a.opts.Timeout)
	defer cancel()
	began := time.Now()
	err := a.runProbe(pctx, w)
	if ctx.Err() != nil || health.IsLocalError(err) {
		return // not the origin's fault
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no response to the %s probe within %v", w.kind, a.opts.Timeout)
	}
	a.handleProbe(w, err, time.Since(began))
}

// runProbe runs one health check. A panic, for example in a parser, counts as a failed check.
func (a *Agent) runProbe(ctx context.Context, w *monitoredService) (err error) {
	defer proxy.Recover(a.log, proxy.ScopeProbe, func(cause error) { err = cause })
	return w.probe.Do(ctx, w.target)
}

// handleProbe records a probe result. If the service's health changed, it logs that and triggers a report.
func (a *Agent) handleProbe(w *monitoredService, err error, elapsed time.Duration) {
	changed := a.recordProbe(w, err, elapsed, time.Now())
	switch {
	case !changed:
		return
	case err == nil:
		a.log.Info("service healthy", zap.String("proto", w.Proto), zap.String("addr", w.Addr))
	default:
		a.log.Warn("service unhealthy", zap.String("proto", w.Proto), zap.String("addr", w.Addr), zap.Error(err))
	}
	proxy.Notify(a.changed)
}

// recordProbe updates the service's state. It reports whether the health changed or this was the first probe.
func (a *Agent) recordProbe(w *monitoredService, err error, elapsed time.Duration, now time.Time) (changed bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	first, before := !w.health.Known, w.isHealthy()
	w.health.Probed(err == nil, true, now, a.opts.Rise, a.opts.Fall)
	w.probes++
	w.probeDuration = elapsed
	if err != nil {
		w.failures++
		w.lastErr, w.lastErrAt = fmt.Sprintf("%.1000s", err), now
	}
	if first {
		if a.unprobed--; a.unprobed == 0 {
			close(a.allProbed)
		}
	}
	changed = first || before != w.isHealthy()
	if changed {
		w.since = now
	}
	return changed
}
