// Package agent implements a sidecar that runs on an origin's host. It health-checks the origin's services, measures
// the host's load, and publishes both to the edges of the cluster. The origin needs no changes.
package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough/internal/capacity"
	"weir/passthrough/report"
	"weir/proxy"
)

// An Agent monitors one origin. It probes the origin's services, measures the host, and reports the results to edges by
// gossip and to HAProxy by agent checks. An operator can use it to take the origin out of rotation. It never affects
// the origin or its clients.
//
// Measurements cover the whole host and all of its connections, so they do not depend on what edges know about each
// other. Connections and load are measured only on Linux.
//
// Its methods are safe for concurrent use. Run may be called once.
type Agent struct {
	opts             Options
	peers            proxy.Peers
	log              *zap.Logger
	services         []*monitoredService
	healthCheckConns healthCheckConnTracker
	checkListener    net.Listener  // nil if agent checks are disabled
	changed          chan struct{} // requests an immediate report; capacity 1
	allProbed        chan struct{} // closed once every service has been probed

	mu         sync.Mutex
	draining   bool
	unprobed   int // number of services not yet probed
	meter      hostUsageMeter
	host       hostStats
	measureErr string // error of the last measurement, or empty
	lastReport report.Report
	reportedAt time.Time
}

var (
	_ proxy.Part    = (*Agent)(nil)
	_ proxy.Drainer = (*Agent)(nil)
)

// New validates the options and binds the listener for agent checks. It starts no goroutines.
func New(o Options, peers proxy.Peers, reg prometheus.Registerer, log *zap.Logger) (*Agent, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	probes, _ := o.probes() // already checked by Validate
	a := &Agent{
		opts: o, peers: peers, log: log.Named("agent"), changed: make(chan struct{}, 1), allProbed: make(chan struct{}),
	}
	for i, s := range o.Services() {
		a.services = append(a.services, newMonitoredService(s, i, probes[s.Proto], o.Rise))
	}
	a.unprobed = len(a.services)
	if o.AgentCheck != "" {
		l, err := net.Listen("tcp", o.AgentCheck)
		if err != nil {
			return nil, fmt.Errorf("-agent-check %s: %w", o.AgentCheck, err)
		}
		a.checkListener = l
	}
	a.register(reg)
	return a, nil
}

// CheckAddr returns the address of the agent-check listener, or nil if agent checks are disabled.
func (a *Agent) CheckAddr() net.Addr {
	if a.checkListener == nil {
		return nil
	}
	return a.checkListener.Addr()
}

// Run probes the services, measures the host and publishes reports until ctx is done.
func (a *Agent) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, s := range a.services {
		wg.Go(func() { a.probeLoop(ctx, s) })
	}
	if a.checkListener != nil {
		wg.Go(func() { a.serveChecks(ctx) })
	}
	a.reportLoop(ctx)
	wg.Wait()
	return nil
}

// The host is measured every measureInterval. A report is published at least every reportInterval, because reports
// expire after report.TTL and gossip may lose some.
const (
	measureInterval = time.Second
	reportInterval  = 2 * time.Second
)

// reportLoop measures the host and publishes reports. The first report goes out after the first probe, or after one
// second.
func (a *Agent) reportLoop(ctx context.Context) {
	tick := time.NewTicker(measureInterval)
	defer tick.Stop()
	a.measure(time.Now())
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.changed:
		case <-tick.C:
			a.measure(time.Now())
			if !a.isReportDue(time.Now()) {
				continue
			}
		}
		a.publish(time.Now())
	}
}

// Drain implements [proxy.Drainer]. It reports the origin as draining, so that edges stop sending it new sessions.
func (a *Agent) Drain() { a.setDraining(true) }

// Resume undoes Drain and puts the origin back in rotation.
func (a *Agent) Resume() { a.setDraining(false) }

func (a *Agent) setDraining(on bool) {
	a.mu.Lock()
	changed := a.draining != on
	a.draining = on
	a.mu.Unlock()
	if !changed {
		return
	}
	a.log.Info(map[bool]string{true: "origin taken out of rotation", false: "origin back in rotation"}[on])
	proxy.Notify(a.changed)
}

// Routes serves POST /drain and POST /ready of the admin API.
func (a *Agent) Routes() http.Handler {
	mux := http.NewServeMux()
	set := func(on bool) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			a.setDraining(on)
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprintf(w, "{\"draining\":%t}\n", on)
		}
	}
	mux.HandleFunc("POST /drain", set(true))
	mux.HandleFunc("POST /ready", set(false))
	return mux
}

// Reservations returns the handler with which edges reserve places before they dial the origin, and its pattern. Only
// nodes of the cluster may reach it.
func (a *Agent) Reservations() (pattern string, h http.Handler) {
	return capacity.Prefix, capacity.NewLedger(a.opts.Capacity, func() (total int, err error) {
		ports, err := a.countConns(time.Now())
		for _, n := range ports {
			total += n
		}
		return total, err
	})
}

var errDraining = errors.New("draining")

// Ready implements [proxy.Part]. An unhealthy origin only makes the agent degraded, because the agent itself still
// works.
func (a *Agent) Ready() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.draining {
		return errDraining
	}
	var bad []string
	for _, s := range a.services {
		if text := s.problem(); text != "" {
			bad = append(bad, s.Proto+" "+text)
		}
	}
	if len(bad) > 0 {
		return proxy.DegradedError(strings.Join(bad, "; "))
	}
	return nil
}
