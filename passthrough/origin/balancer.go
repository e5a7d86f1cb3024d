// Package origin is the way to the origins. Its Balancer turns "this path, please" into a connection to
// a server that has it (dial.go), or into an answer over HTTP (http.go).
//
// Origins form pools by kind (RTSP or HTTP) and path prefix. pool.go says where a new session goes,
// by -origin.balance (strategies.go). A pool never lends from another. An origin is usable while it is
// not down (a dial or -origin.fall probes failed) and not ejected (three viewers in a row were let down by it: package health).
// What looks dead is still tried when there is nothing better. One dial is bounded by -origin.timeout,
// an answer only by the caller's context.
//
// An agent beside an origin says how it is: that is a word (agent_word.go) about an origin, discovered or
// configured (discover.go).
//
// Locks: the Balancer's guards pools and the state of all origins. It is held for a choice, never over
// I/O, logging or metrics. Discover holds another over all it does. streamMemory's is held alone.
package origin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"weir/proxy"
)

const (
	keepAlive  = 15 * time.Second // between probes of a silent connection
	retryAfter = 5 * time.Second  // what viewers are told when no origin answers
)

// A Balancer is a proxy.Upstream and a proxy.Part.
type Balancer struct {
	opts      Options
	groups    multicastAllowlist
	groupHint rate.Sometimes // at -splitter.groups
	log       *zap.Logger
	metrics   *metrics

	// Replaced by tests of faults.
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	lookup func(ctx context.Context, host string) ([]netip.Addr, error)

	resumed atomic.Uint64 // bodies that went on with another origin
	streams *streamTracker

	discoveryState
	changed chan struct{} // of one: sites have come or gone

	mu                sync.Mutex
	table             originTable
	retired           []*origin // not configured any more, with live sessions
	discoveryDeadline time.Time // until then more origins are expected to be discovered; see Expect
	probing           bool      // Run will bring up again what is down
}

var (
	_ proxy.Upstream = (*Balancer)(nil)
	_ proxy.Origins  = (*Balancer)(nil)
	_ proxy.Part     = (*Balancer)(nil)
	_ proxy.Pinger   = (*Balancer)(nil)
)

// NewBalancer returns a Balancer of options that Validate has passed; it panics
// where that is not so.
func NewBalancer(o Options, reg prometheus.Registerer, log *zap.Logger) *Balancer {
	origins, err1 := o.origins()
	sources, err2 := o.sources()
	groups, err3 := o.groups()
	if err := errors.Join(err1, err2, err3, o.validateScalars()); err != nil {
		panic(fmt.Sprintf("BUG: origin.NewBalancer with options that were not validated: %v", err))
	}
	o.Optional = o.Optional || len(groups.networks) > 0
	b := &Balancer{opts: o, groups: groups, groupHint: rate.Sometimes{Interval: time.Minute}, log: log.Named("passthrough"), table: newOriginTable(origins, sources),
		discoveryState: discoveryState{discovered: map[string]*originConfig{}, invalid: map[string]bool{}}, changed: make(chan struct{}, 1)}
	b.Dial = (&net.Dialer{KeepAlive: keepAlive}).DialContext
	b.lookup = lookup
	for _, s := range b.table.sites {
		b.replace(s, b.unresolved(s))
	}
	b.metrics = newMetrics(reg, b)
	b.streams = newStreamTracker(reg)
	return b
}

// Always returns the paths of the sources that are to be pulled also while nobody
// watches, sorted.
func (b *Balancer) Always() (paths []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(b.table.sources)) {
		if b.table.sources[path].sites[0].always {
			paths = append(paths, path)
		}
	}
	return paths
}

// Sources returns the paths that have a -splitter.source, sorted.
func (b *Balancer) Sources() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.table.sources))
}

// Source reports whether a path has a -splitter.source, or names a group that viewers may name.
func (b *Balancer) Source(path string) bool {
	if _, ok := b.groups.lookup(path); ok {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.sources[path] != nil
}

// refusal is the error for a viewer when none of the candidates could be
// reached; errs are those of the dials.
func dialRefusal(ctx context.Context, errs []error) error {
	err := errors.Join(errs...)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err() // nobody is left to be told
	case len(errs) == 0:
		return &proxy.Refusal{Reason: proxy.Full, RetryAfter: retryAfter}
	case ctx.Err() != nil || !slices.ContainsFunc(errs, isHardFailure):
		return &proxy.Refusal{Reason: proxy.OriginSlow, RetryAfter: retryAfter, Err: err}
	default:
		return &proxy.Refusal{Reason: proxy.OriginDown, RetryAfter: retryAfter, Err: err}
	}
}

// inTime reports whether a dial failed before anybody's patience had ended.
func isHardFailure(err error) bool {
	return !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, os.ErrDeadlineExceeded)
}

// Run implements proxy.Part: it probes the origins and looks their names up, and
// closes the idle connections to HTTP origins at the end. Links belong to their
// callers.
func (b *Balancer) Run(ctx context.Context) error {
	if len(b.all()) == 0 && !b.opts.Optional {
		answer := http.StatusNotFound
		if b.IsAwaitingDiscovery() {
			answer = http.StatusServiceUnavailable
		}
		b.log.Warn("no origin is configured (-origin), or known yet", zap.Int("viewers_are_answered", answer))
	}
	b.setProbing(b.opts.Check > 0)
	running := monitorSet{}
	start := func(s *originConfig) *worker {
		ctx, stop := context.WithCancel(ctx)
		w := &worker{stop, make(chan struct{})}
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
			b.handOver(now) // without a cluster nobody else does
			b.mu.Lock()
			b.handOverRetired(now)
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

// Ping implements [proxy.Pinger].
func (b *Balancer) Ping() {
	b.streams.progressOf(0) // takes the lock of the HTTP stream tables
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

// all returns the origins there are now, in the order they were given, sources
// last.
func (b *Balancer) all() []*origin {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.table.all()
}
