// Package origin implements the load balancer for origin servers. Given a path, a [Balancer] returns an RTSP or RTMP
// connection (dial.go) or an HTTP response (http.go) from an origin that serves it.
//
// Origins are grouped into pools by protocol and path prefix. pool.go selects an origin with the
// strategy set by -origin.balance (strategies.go), and never falls back to another pool. An origin is usable unless it
// is down (a dial or -origin.fall probes failed) or ejected (three consecutive sessions failed; see package health).
// Unusable origins are still tried as a last resort. -origin.timeout limits each dial; the caller's context limits the
// response.
//
// Origins may differ. When one lacks a stream or is full, package search asks the others (search.go, http_search.go),
// and its index tells later requests where to go.
//
// An agent on the origin's host can report its state and load (agent_state.go), for both configured and discovered
// origins (discover.go). In a cluster, reach.go finds out whether only this edge has lost the origins.
//
// What is configured is in package catalog, and requests are sent by package httpclient.
//
// Locking: originTable.mu guards the pools and the state of all origins. It is never held during I/O, logging or
// sending metrics. Lock order: Balancer.configMu, originTable.mu, and then the lock of the catalog or a retry budget.
package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"

	"weir/passthrough/internal/capacity"
	"weir/passthrough/internal/catalog"
	"weir/passthrough/internal/consistency"
	"weir/passthrough/internal/download"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/stream"
	"weir/proxy/policy/login"
	"weir/proxy/policy/renumber"
	"weir/proxy/policy/search"
	"weir/proxy/traffic/uplink"
)

const (
	keepAlive  = 15 * time.Second // TCP keep-alive interval
	retryAfter = 5 * time.Second  // Retry-After for viewers when no origin responds
)

// A Balancer distributes sessions and HTTP requests over origins. It implements [proxy.Upstream] and [proxy.Part].
//
// It is the front of the types in this package, none of which refers back to it.
type Balancer struct {
	// Dial, unless it is nil, opens the connections to origins. Tests set it to inject faults.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	opts      *Options
	log       *zap.Logger
	groupHint rate.Sometimes // rate-limits the log hint about -udpxy
	states    *stream.StateTracker
	changed   chan struct{} // signals that origins were added or removed; capacity 1

	catalog  *catalog.Catalog
	table    *originTable
	recorder *healthRecorder
	dialer   *dialer
	monitor  *monitor
	reach    *reachJudge
	router   *httpRouter
	uplink   *uplink.Scheduler

	configMu  sync.Mutex // serializes Discover, Configure and SetSource
	discovery *discovery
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
	groups, err3 := catalog.ParseGroups(o.UDPXY)
	if err := errors.Join(err1, err2, err3, o.validateScalars()); err != nil {
		panic(fmt.Sprintf("BUG: origin.NewBalancer with options that were not validated: %v", err))
	}
	o.Optional = o.Optional || !groups.IsEmpty()
	b := &Balancer{
		opts: &o, log: log.Named("passthrough"), groupHint: rate.Sometimes{Interval: time.Minute},
		changed: make(chan struct{}, 1), catalog: catalog.New(groups), uplink: uplink.New(),
	}
	b.uplink.Streams = cmp.Or(o.Streams, b.uplink.Streams)
	b.uplink.SetBandwidth(o.Bandwidth)
	b.table = &originTable{
		opts: b.opts, catalog: b.catalog, index: search.NewIndex(), changes: map[*catalog.Entry]bool{},
		origins: map[*catalog.Entry][]*origin{}, lookups: map[*catalog.Entry]chan struct{}{},
		sharedDrains: map[string]bool{},
		byProtocol:   map[protocol]*pathrule.Table[*pool]{},
	}
	b.states = stream.NewStateTracker(log.Named("source"), b.table.redactSourceError)
	reg.MustRegister(b.states)
	b.wire(reg)
	configs, successors, _ := b.diffConfig(nil, slices.Concat(origins, sources))
	b.table.applyConfig(configs, successors)
	b.logUnusedProxy(successors)
	return b
}

// wire creates the parts that work on the table.
func (b *Balancer) wire(reg prometheus.Registerer) {
	opts, table, log := b.opts, b.table, b.log
	logins, downloads := login.NewBackoff(), download.NewTracker(log)
	metrics := newMetrics(reg, table, b.states, downloads)
	b.recorder = &healthRecorder{opts: opts, table: table, metrics: metrics, states: b.states, log: log}
	b.dialer = &dialer{
		opts: opts, table: table, recorder: b.recorder, logins: logins, log: log, uplink: b.uplink,
		dial: b.dialSocket,
	}
	b.monitor = &monitor{
		opts: opts, table: table, recorder: b.recorder, dialer: b.dialer, logins: logins, log: log, lookup: lookup,
	}
	b.reach = &reachJudge{monitor: b.monitor, own: map[string]ownAnnouncement{}}
	streams := consistency.NewTracker(consistency.Config{
		ByHost: b.KeepsHost(), IsDown: table.isGone, HasEncoders: table.hasRTMP, Metrics: reg, Log: log,
		Streams: b.uplink.Streams, HomeOf: table.homeOf, IsClustered: opts.IsClustered,
	})
	b.router = &httpRouter{
		opts: opts, table: table, recorder: b.recorder, logins: logins, downloads: downloads, metrics: metrics,
		streams: streams, log: log, gzipped: newGzipCache(),
		credentials: newCredentialPolicy(), manifestMemory: semaphore.NewWeighted(longManifestMemory), uplink: b.uplink,
	}
	b.discovery = &discovery{
		table: table, dialer: b.dialer, log: log, discovered: map[string]*catalog.Entry{}, invalid: map[string]bool{},
	}
}

// dialRefusal returns the error for a viewer when no origin could be dialed. errs holds the dial errors.
func dialRefusal(ctx context.Context, errs []error) error {
	err := errors.Join(errs...)
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err() // the viewer has disconnected
	case len(errs) == 0 || errors.Is(err, capacity.ErrFull):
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
	b.table.setProbing(b.opts.HealthInterval > 0)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	watched := goroutineSet[*catalog.Entry]{}
	watched.apply(ctx, b.table.takeChanges(), b.monitor.watch)
	judged := goroutineSet[poolKey]{}
	for ctx.Err() == nil {
		if b.reach.directory != nil {
			judged.update(ctx, b.table.judgedPools(), b.reach.run)
		}
		select {
		case <-ctx.Done():
		case <-b.changed:
			watched.apply(ctx, b.table.takeChanges(), b.monitor.watch)
		case now := <-tick.C:
			b.table.handOver(now) // without a cluster, Discover is never called to do this
			b.table.mu.Lock()
			b.table.handOverRetired(now)
			b.table.dropIdleListed(now)
			b.table.mu.Unlock()
		}
	}
	judged.update(ctx, nil, nil)
	watched.update(ctx, nil, nil)
	b.table.setProbing(false)
	for _, o := range b.table.all() {
		o.closeIdle()
	}
	return nil
}

// Uplink returns the scheduler of the link to the origins.
func (b *Balancer) Uplink() *uplink.Scheduler { return b.uplink }

// PlaylistOffsets returns the offsets of the playlists that have moved between origins.
func (b *Balancer) PlaylistOffsets() *renumber.Table { return b.router.streams.Offsets }

// FollowPlaylist implements [proxy.Origins].
func (b *Balancer) FollowPlaylist(req *http.Request, res *http.Response, text []byte) {
	r := b.cacheRequest(req)
	if r == nil {
		return
	}
	if b.table.hasRTMP() {
		r.Follow(res, text)
		return
	}
	r.Observe(res, text)
}

// PlacementOf implements [proxy.Placer].
func (b *Balancer) PlacementOf(req *http.Request) string { return b.cacheRequest(req).ManifestOrigin() }

// AdoptPlacement implements [proxy.Placer]. It ignores an origin that this edge lacks, as DNS may differ by edge.
func (b *Balancer) AdoptPlacement(req *http.Request, origin string) bool {
	if origin == "" {
		return true
	}
	q := selectionCriteria{protocol: httpProtocol, path: req.URL.Path, origin: origin, dryRun: true}
	_, err := b.table.candidates(q)
	r := b.cacheRequest(req)
	return err != nil || r == nil || r.Adopt(origin)
}

// cacheRequest returns the state of req as a fill, or nil unless it is for a stream with several origins.
func (b *Balancer) cacheRequest(req *http.Request) *consistency.Request {
	mirrors, _ := b.table.mirrorPool(selectionCriteria{path: req.URL.Path})
	key := b.router.streams.StreamKey(req.URL.Path)
	if mirrors == nil || key == "" {
		return nil
	}
	return b.router.streams.NewRequest(req, consistency.Scope{Pool: mirrors.id, Key: key})
}

// Ping implements [proxy.LivenessChecker].
func (b *Balancer) Ping() {
	b.router.streams.Ping()
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
}

func (t *originTable) setProbing(on bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.probing = on
}

func (o *origin) closeIdle() {
	if o.http != nil {
		o.http.CloseIdleConnections()
	}
}

// all returns the current origins in configuration order, with sources last.
func (t *originTable) all() []*origin {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.allLocked()
}
