package origin

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/config/pathrule"
)

// This file finds out whether the origins of a pool answer this edge; see reach.go.

// noteAsked records that a request or a health check awaits an answer from o.
func (o *origin) noteAsked() {
	if o.askedAt.Load().IsZero() {
		o.askedAt.Store(time.Now())
	}
}

// noteAnswer records that o has answered, with whatever status.
func (o *origin) noteAnswer() {
	o.answeredAt.Store(time.Now())
	o.askedAt.Store(time.Time{})
}

// A poolKey identifies a pool of -origin entries or discovered origins. Its id is the same at all edges.
type poolKey struct {
	id       string
	protocol protocol
	path     string
}

func (k poolKey) kind() protocol { return cmp.Or(k.protocol, "live") }

// judgedPools returns the pools that serve pulls and fills.
func (t *originTable) judgedPools() (all []poolKey) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.pools {
		if p.protocol != anyLive || p.isMixed {
			all = append(all, poolKey{p.id, p.protocol, p.path})
		}
	}
	return all
}

// poolOfRoute returns the id of the pool that serves a route, or "" for a source or a path without origins.
func (t *originTable) poolOfRoute(r proxy.OriginRoute) string {
	proto := anyLive
	if r.IsHTTP {
		proto = httpProtocol
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.pool(proto, r.Path); p != nil {
		return p.id
	}
	return ""
}

// poolOrigins are the origins of a pool at one time.
type poolOrigins []*origin

// judgedOrigins returns nil if an origin of the pool has no health checks, and so must get no extra connections.
func (t *originTable) judgedOrigins(k poolKey) poolOrigins {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.poolsOf(k.protocol).Get(pathrule.Prefix(k.path))
	if !ok || !t.probing || slices.ContainsFunc(p.origins, func(o *origin) bool { return !o.IsProbed() }) {
		return nil
	}
	return p.origins // refill replaces the slice
}

func (all poolOrigins) lastAnswer() (last time.Time) {
	for _, o := range all {
		if at := o.answeredAt.Load(); at.After(last) {
			last = at
		}
	}
	return last
}

// silentSince returns when the first origin was asked after the pool's last answer, or the zero time. An origin that
// has been silent for longer than that is merely down.
func (all poolOrigins) silentSince() (first time.Time) {
	answered := all.lastAnswer()
	for _, o := range all {
		at := o.askedAt.Load()
		isInSilence := !at.IsZero() && !at.Before(answered)
		if isInSilence && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// hasMedia reports whether a session still receives media, as it does if a firewall blocks only new connections.
func (all poolOrigins) hasMedia() bool {
	return slices.ContainsFunc(all, func(o *origin) bool { return o.deliversBeside(nil) })
}

// A checkLimit is how long a check waits, besides the round trips to a distant origin.
type checkLimit struct{ dial, total time.Duration }

// A witness gets less time than the final check, so origins that are slow for all edges cut off none.
var (
	quickCheck   = checkLimit{dial: 500 * time.Millisecond, total: 500 * time.Millisecond}
	witnessCheck = checkLimit{dial: time.Second, total: time.Second}
	finalCheck   = checkLimit{dial: fallbackDelay, total: 3 * time.Second}
)

const (
	// maxChecked limits the origins of one check. The others still show an answer by their health checks.
	maxChecked      = 3
	checkRoundTrips = 4
)

// A reachProbe returns nil if an origin answers.
type reachProbe func(context.Context) error

// checkOwn reports whether this edge reaches the origins, with a new connection or with one that it has.
func (j *reachJudge) checkOwn(ctx context.Context, all poolOrigins, limit checkLimit) bool {
	return all.check(ctx, func(o *origin) []reachProbe { return j.ownProbes(o, limit) })
}

// checkAsWitness accepts only a new connection, which a stand-in needs.
func (j *reachJudge) checkAsWitness(ctx context.Context, all poolOrigins) bool {
	return all.check(ctx, func(o *origin) []reachProbe { return j.dialProbes(o, witnessCheck) })
}

func (j *reachJudge) dialProbes(o *origin, limit checkLimit) []reachProbe {
	return []reachProbe{func(ctx context.Context) error { return j.checkOrigin(ctx, o, limit) }}
}

// check reports whether one of the origins that have answered most recently does so now.
func (all poolOrigins) check(ctx context.Context, probesOf func(*origin) []reachProbe) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recent := slices.SortedFunc(slices.Values(all), func(a, b *origin) int {
		return b.answeredAt.Load().Compare(a.answeredAt.Load())
	})
	var checks sync.WaitGroup
	var hasAnswer atomic.Bool
	for _, o := range recent[:min(len(recent), maxChecked)] {
		for _, probe := range probesOf(o) {
			checks.Go(func() {
				if probe(ctx) == nil {
					o.noteAnswer()
					hasAnswer.Store(true)
					cancel()
				}
			})
		}
	}
	checks.Wait()
	return hasAnswer.Load()
}

// checkOrigin connects to o, and sends OPTIONS if that speaks RTSP. It sends no request that could start a stream.
func (j *reachJudge) checkOrigin(ctx context.Context, o *origin, limit checkLimit) error {
	distance := o.distance()
	ctx, cancel := context.WithTimeout(ctx, limit.total+distance)
	defer cancel()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, limit.dial+distance)
		defer cancel()
		return j.dialer.open(ctx, o)
	}
	probe, target := health.Probe{Kind: "tcp"}, health.Target{URL: o.ProbeURL(), Addr: o.addr, Dial: dial}
	if o.IsRTSP() {
		probe.Kind, target.TLS = "rtsp", o.TLSConfig()
	}
	return probe.Do(ctx, target)
}
