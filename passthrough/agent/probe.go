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

// A watched is a service and what is known of it; that belongs to the Agent's lock.
type monitoredService struct {
	Service
	bit    uint32 // of Report.Well
	kind   string
	probe  health.Probe // used by the one that watches
	target health.Target

	health           health.Health
	since            time.Time // it is well or unwell
	lastErr          string
	lastErrAt        time.Time
	probes, failures uint64
	probeDuration    time.Duration
	connections      int
}

// newWatched returns a service that is unwell until the first probe works, or as many in
// a row as it takes later.
func newMonitoredService(s Service, index int, p health.Probe, rise int) *monitoredService {
	w := &monitoredService{Service: s, bit: 1 << index, kind: p.Kind, probe: p}
	w.target = health.Target{URL: &url.URL{Scheme: s.Proto, Host: s.Addr}, Addr: s.Addr}
	if proxy.Schemes[s.Proto].TLS {
		// The certificate is for the name that viewers know, which is hardly the one by
		// which it is reached here. Nothing secret is sent, and edges check it.
		w.target.TLS = &tls.Config{ServerName: w.target.URL.Hostname(), InsecureSkipVerify: true}
	}
	w.health = health.Health{Down: true, Good: rise - 1}
	return w
}

func (w *monitoredService) isHealthy() bool { return !w.health.Down }

// trouble is why a service is not well; empty if it is.
func (w *monitoredService) problem() string {
	switch {
	case w.isHealthy():
		return ""
	case !w.health.Known:
		return "has not been probed yet"
	}
	return "is unwell: " + w.lastErr
}

// watch probes a service until ctx is done.
func (a *Agent) probeLoop(ctx context.Context, w *monitoredService) {
	w.target.Dial = a.probeConns.dial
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

// probe asks a service once.
func (a *Agent) probe(ctx context.Context, w *monitoredService) {
	pctx, cancel := context.WithTimeout(ctx, a.opts.Timeout)
	defer cancel()
	began := time.Now()
	err := a.runProbe(pctx, w)
	if ctx.Err() != nil || health.IsLocalError(err) {
		return // which says nothing of the origin
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer to the %s probe within %v", w.kind, a.opts.Timeout)
	}
	a.handleProbe(w, err, time.Since(began))
}

// runProbe runs one health check. A panic, for example in a parser, counts as a failed check.
func (a *Agent) runProbe(ctx context.Context, w *monitoredService) (err error) {
	defer proxy.Recover(a.log, proxy.ScopeProbe, func(cause error) { err = cause })
	return w.probe.Do(ctx, w.target)
}

// probed takes note of a probe.
func (a *Agent) handleProbe(w *monitoredService, err error, took time.Duration) {
	flipped := a.recordProbe(w, err, took, time.Now())
	switch {
	case !flipped:
		return
	case err == nil:
		a.log.Info("service well", zap.String("proto", w.Proto), zap.String("addr", w.Addr))
	default:
		a.log.Warn("service unwell", zap.String("proto", w.Proto), zap.String("addr", w.Addr), zap.Error(err))
	}
	a.notify()
}

// note reports whether the service is well now and was not, or the other way round, or
// whether it was found unwell to begin with.
func (a *Agent) recordProbe(w *monitoredService, err error, took time.Duration, now time.Time) (flipped bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	first, before := !w.health.Known, w.isHealthy()
	w.health.Probed(err == nil, true, now, a.opts.Rise, a.opts.Fall)
	w.probes++
	w.probeDuration = took
	if err != nil {
		w.failures++
		w.lastErr, w.lastErrAt = fmt.Sprintf("%.1000s", err), now
	}
	if first {
		if a.unprobed--; a.unprobed == 0 {
			close(a.allProbed)
		}
	}
	flipped = first || before != w.isHealthy()
	if flipped {
		w.since = now
	}
	return flipped
}
