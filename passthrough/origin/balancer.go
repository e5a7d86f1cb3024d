// Package origin implements the load balancer for origin servers. Given a path, a [Balancer] returns an RTSP connection
// (dial.go) or an HTTP response (http.go) from an origin that serves it.
//
// Origins are grouped into pools by protocol (RTSP or HTTP) and path prefix. pool.go selects an origin with the
// strategy set by -origin.balance (strategies.go), and never falls back to another pool. An origin is usable unless it
// is down (a dial or -origin.fall probes failed) or ejected (three consecutive sessions failed; see package health).
// Unusable origins are still tried as a last resort. -origin.timeout limits each dial; the caller's context limits the
// response.
//
// An agent on the origin's host can report its state and load (agent_state.go), for both configured and discovered
// origins (discover.go).
//
// Locking: Balancer.mu guards the pools and the state of all origins. It is never held during I/O, logging or sending
// metrics. Discover and Configure are serialized by configMu, which is acquired first. Tracker.mu is never
// held together with another lock.
package origin

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/passthrough/internal/catalog"
	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/proxy"
	"weir/proxy/login"
	"weir/proxy/stream"
)

const (
	keepAlive  = 15 * time.Second // TCP keep-alive interval
	retryAfter = 5 * time.Second  // Retry-After for viewers when no origin responds
)

// A Balancer distributes RTSP sessions and HTTP requests over origins. It implements [proxy.Upstream] and [proxy.Part].
type Balancer struct {
	opts      Options
	catalog   *catalog.Catalog
	groupHint rate.Sometimes // rate-limits the log hint about -udpxy
	log       *zap.Logger
	metrics   *metrics
	states    *stream.StateTracker

	// Tests replace Dial and lookup to inject faults.
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)

	logins    *login.Backoff
	downloads *download.Tracker
	streams   *consistency.Tracker

	discoveryState
	changed chan struct{} // signals that origins were added or removed; capacity 1

	mu                sync.Mutex
	table             originTable
	retired           []*origin // removed from the configuration or from DNS, but still serving sessions
	discoveryDeadline time.Time // end of the startup grace period; see ExpectDiscovery
	probing           bool      // probes are running, so a down origin can recover

	pendingDrains map[string]bool // of RestoreDrains: addresses of hostnames that are not resolved yet
}

var (
	_ proxy.Upstream        = (*Balancer)(nil)
	_ proxy.Origins         = (*Balancer)(nil)
	_ proxy.Part            = (*Balancer)(nil)
	_ proxy.LivenessChecker = (*Balancer)(nil)
)

// NewBalancer returns a Balancer for o. It panics if o is not valid; see [Options.Validate].
func NewBalancer(o Options, reg prometheus.Registerer, log *zap.Logger) *Balancer {
	origins, err1 := catalog.ParseOrigins(o.Origins)
	sources, err2 := catalog.ParseSources(o.Sources)
	groups, err3 := catalog.ParseGroups(o.Groups)
	if err := errors.Join(err1, err2, err3, o.validateScalars()); err != nil {
		panic(fmt.Sprintf("BUG: origin.NewBalancer with options that were not validated: %v", err))
	}
	o.Optional = o.Optional || !groups.IsEmpty()
	c := catalog.New(groups)
	c.SetConfigured(sources)
	b := &Balancer{opts: o, catalog: c, groupHint: rate.Sometimes{Interval: time.Minute},
		log: log.Named("passthrough"), table: newOriginTable(c, origins, sources),
		discoveryState: discoveryState{discovered: map[string]*catalog.Entry{}, invalid: map[string]bool{}},
		changed:        make(chan struct{}, 1)}
	b.Dial = (&net.Dialer{KeepAlive: keepAlive, ControlContext: checkListedDial}).DialContext
	b.lookup = lookup
	b.states = stream.NewStateTracker(log.Named("source"), b.redactSourceError)
	reg.MustRegister(b.states)
	for _, s := range b.table.configs {
		b.replace(s, b.unresolved(s))
	}
	b.logins = login.NewBackoff()
	b.downloads = download.NewTracker(b.log)
	b.metrics = newMetrics(reg, b)
	b.streams = consistency.NewTracker(consistency.Config{ByHost: b.KeepsHost(), Metrics: reg, Log: b.log})
	return b
}

// dialRefusal returns the error for a viewer when no origin could be dialed. errs holds the dial errors.
func dialRefusal(ctx context.Context, errs []error) error {
	err := errors.Join(errs...)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err() // the viewer has disconnected
	case len(errs) == 0:
		return &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}
	case ctx.Err() != nil || !slices.ContainsFunc(errs, isHardFailure):
		return &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: err}
	default:
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter, Err: err}
	}
}

// isHardFailure reports whether a dial failed for a reason other than a timeout.
func isHardFailure(err error) bool {
	return !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded)
}

// Run implements [proxy.Part]. It probes the origins and resolves their hostnames until ctx is done, then closes idle
// HTTP connections. It does not close links, which belong to their callers.
func (b *Balancer) Run(ctx context.Context) error {
	if errors.Is(b.Usable(), errNoOrigins) {
		code := http.StatusNotFound
		if b.IsAwaitingDiscovery() {
			code = http.StatusServiceUnavailable
		}
		b.log.Warn("no origin is configured or discovered yet; set -origin or -source",
			zap.Int("viewers_are_answered", code))
	}
	b.setProbing(b.opts.Check > 0)
	running := configMonitors{}
	start := func(s *catalog.Entry) *goroutineHandle {
		ctx, stop := context.WithCancel(ctx)
		w := &goroutineHandle{stop, make(chan struct{})}
		go func() {
			defer close(w.done)
			b.monitor(ctx, s)
		}()
		return w
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	b.syncMonitors(start, running)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-b.changed:
			b.syncMonitors(start, running)
		case now := <-tick.C:
			b.handOver(now) // without a cluster, Discover is never called to do this
			b.mu.Lock()
			b.handOverRetired(now)
			b.table.dropIdleListed(now)
			b.mu.Unlock()
		}
	}
	for _, w := range running {
		w.stop()
		<-w.done
	}
	b.setProbing(false)
	for _, o := range b.all() {
		o.closeIdle()
	}
	return nil
}

// Ping implements [proxy.LivenessChecker].
func (b *Balancer) Ping() {
	b.streams.Ping()
	b.mu.Lock()
	defer b.mu.Unlock()
}

func (b *Balancer) setProbing(on bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = on
}

func (o *origin) closeIdle() {
	if o.http != nil {
		o.http.CloseIdleConnections()
	}
}

// all returns the current origins in configuration order, with sources last.
func (b *Balancer) all() []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.all()
}
