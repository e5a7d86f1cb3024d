package origin

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weir/passthrough/health"
	"weir/passthrough/internal/capacity"
	"weir/passthrough/internal/catalog"
	"weir/passthrough/internal/folder"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/sys/moment"
)

// An origin is one server, that is, one resolved address of an Entry. Everything but its originState is
// immutable.
type origin struct {
	*catalog.Entry
	*originState
	name string               // name of the entry, plus @ADDR if it has several addresses
	addr string               // IP:port to dial, or host:port before the first lookup
	http httpclient.Transport // connection pool of this origin; nil for RTSP

	tlsSessions tls.ClientSessionCache // nil without TLS
}

// originState is the mutable state of an origin: health, load and statistics. It is carried over when a change of DNS
// records or options replaces the origin value.
type originState struct {
	mu     *sync.Mutex   // originTable.mu, because selection reads a whole pool at once
	wake   chan struct{} // requests an immediate probe; capacity 1
	places *capacity.Client
	misses *rate.Limiter // requests for unknown names that it has lacked

	health        health.Health
	agent         reportedOriginState
	login         sourceLoginResult
	links         map[*originConn]*drainHandoverSchedule
	endless       map[string]int // the open HTTP responses that are streams, by path
	isNameDrained bool           // its local drain is that of the hostname, and so passes to later addresses
	isLeaving     bool           // it is an edge of another tier that drains or shuts down
	refusesUntil  time.Time      // it has answered that it is full, and is avoided until then
	since         time.Time      // time of the last change of health state
	logged        string         // health state that was last logged
	sessions      int
	publishers    int           // those of the sessions that forward an encoder
	reserved      int           // sessions that selected this origin but have not started
	reservedAt    time.Time     // time of the last reservation
	connectTime   time.Duration // the shortest so far; 0 before the first
	isSlow        bool          // it counts in uplink.Scheduler.AddDistant

	queue          []*queuedRequest
	congestedUntil time.Time // see congestionTTL

	headerLatency, bodyLatency httpclient.Latency // HTTP time to headers, and pauses within bodies
	// HTTP requests without a response; they do not count as working sessions
	awaitingHeader atomic.Int64
	meter          atomic.Pointer[outcome.OriginMeter] // see metrics.meterOf

	askedAt, answeredAt moment.Time  // see noteAsked and noteAnswer
	dialing             atomic.Int32 // for sessions and requests
	sockets             socketList

	checker     health.Probe // used only by the probe goroutine
	probedUntil moment.Time  // until when a probe delays the new sessions of a source
	originStats
}

// originStats holds statistics for /status.json and metrics. They do not affect routing. originTable.mu guards them.
type originStats struct {
	dials, failures            uint64
	lastDial                   time.Time
	lastErr                    string
	lastErrAt                  time.Time
	downReason                 string // why the origin is down or ejected
	probes, probeFails, ejects uint64
	probedAt                   time.Time
	probeDuration              time.Duration
}

// reservationTTL is how long a selected origin stays reserved before the session starts. It only has to cover
// scheduling delays.
const reservationTTL = time.Second

func (t *originTable) newState(s *catalog.Entry) *originState {
	return &originState{
		mu: &t.mu, wake: make(chan struct{}, 1), places: capacity.NewClient(), logged: health.Idle, checker: s.Probe,
		misses: rate.NewLimiter(search.MissRate, search.MissRate),
	}
}

// newOrigin returns the origin of s at addr, or at the unresolved hostname if addr is zero.
func (d *dialer) newOrigin(s *catalog.Entry, st *originState, addr netip.Addr, several bool) *origin {
	o := &origin{Entry: s, originState: st, name: originName(s, addr, several), addr: s.HostPort()}
	if addr.IsValid() {
		o.addr = hostport(addr, s.Port)
	}
	if s.IsTLS() {
		o.tlsSessions = tls.NewLRUClientSessionCache(1)
	}
	if s.IsFolder() {
		o.http = folder.Transport{Dir: s.Folder, Log: d.log}
	} else if s.IsHTTP() {
		dial := func(ctx context.Context) (net.Conn, error) { return d.dialHTTP(ctx, o) }
		o.http = httpclient.NewTransport(dial, d.log)
	}
	return o
}

// originName returns the name of the origin of s at addr. It includes the address if s has several.
func originName(s *catalog.Entry, addr netip.Addr, several bool) string {
	if several {
		return s.Name + "@" + addr.String()
	}
	return s.Name
}

// isAmong reports whether origins has o, or a predecessor or successor of it.
func (o *origin) isAmong(origins []*origin) bool {
	return slices.ContainsFunc(origins, func(other *origin) bool { return other.originState == o.originState })
}

// targetOf returns the URL to request from o for a canonical path.
func (o *origin) targetOf(path string) *url.URL {
	return o.Target(escapePath(path))
}

// acquire counts a session or request toward the origin's load until release is called. release is idempotent.
func (o *origin) acquire() (release func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.acquireLocked(false)
}

// tryAcquire is like acquire, but fails if the origin is at its session limit. first is true if originTable.candidates
// ranked o first and so reserved a session on it; the limit is then not checked.
func (o *origin) tryAcquire(q *selectionCriteria, first bool) (release func(), ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !first {
		if o.isFullFor(q, time.Now()) {
			return nil, false
		}
		o.reserved++ // acquireLocked consumes a reservation, which must not be another caller's
	}
	return o.acquireLocked(q.isPublisher()), true
}

// acquireLocked turns a reservation into a session. o.mu must be held.
func (o *origin) acquireLocked(isPublisher bool) (release func()) {
	o.sessions++
	if isPublisher {
		o.publishers++
	}
	o.agent.opened++
	o.reserved = max(0, o.reserved-1)
	var once sync.Once
	return func() { once.Do(func() { o.release(isPublisher) }) }
}

func (o *origin) release(isPublisher bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sessions--
	if isPublisher {
		o.publishers--
	}
	o.agent.opened = max(0, o.agent.opened-1)
	o.grantPlace()
}

// reserve counts a session that is about to start toward the origin's load, so that concurrent requests take it into
// account when they choose an origin. o.mu must be held.
func (o *origin) reserve(now time.Time) {
	o.reserved = o.load(now) - o.sessions + 1 // load drops expired reservations
	o.reservedAt = now
}

// load returns the number of active and reserved sessions, after dropping expired reservations. o.mu must be held.
func (o *origin) load(now time.Time) int {
	if now.Sub(o.reservedAt) > reservationTTL {
		o.reserved = 0
	}
	return o.sessions + o.reserved
}

// isFull reports whether the origin has reached this edge's session limit, or the capacity across all edges that its
// agent reports. o.mu must be held.
func (o *origin) isFull(now time.Time) bool { return o.isFullFor(&selectionCriteria{}, now) }

// isFullFor is isFull for a particular request.
func (o *origin) isFullFor(q *selectionCriteria, now time.Time) bool {
	all := o.load(now)
	if o.isAtMax(q) || q.isNewcomer && now.Before(o.congestedUntil) {
		return true
	}
	if n, ok := o.agent.load(); ok {
		all = n + o.reserved
	}
	return o.agent.capacity > 0 && all+q.headroom >= o.agent.capacity
}

func (o *origin) isAtMax(q *selectionCriteria) bool {
	return o.Max > 0 && o.competitorsOf(q)+q.headroom >= o.Max
}

// competitorsOf returns the sessions that count toward the option max for q. Encoders and pulls are limited separately,
// so that neither locks the other out. The first pull of a forwarded stream always has room, because one edge may have
// to pull what several have admitted. o.mu must be held.
func (o *origin) competitorsOf(q *selectionCriteria) int {
	switch {
	case q.isPublisher():
		return o.publishers + o.reserved
	case q.forwardedTo == o.name && !o.isPulled(q.path):
		return 0
	}
	return o.sessions - o.publishers + o.reserved
}

func (o *origin) isPulled(path string) bool {
	for c, l := range o.links {
		if l.path == path && !c.isPublisher {
			return true
		}
	}
	return false
}

// takesEncoders reports whether o is an RTMP -origin with room for another encoder. o.mu must be held.
func (o *origin) takesEncoders(now time.Time) bool {
	isRTMP := o.Source == "" && protocolOf(o.Entry) == rtmpProtocol
	return isRTMP && !o.isFullFor(&selectionCriteria{protocol: rtmpProtocol}, now)
}

// isAtLimit is isFull for a caller that does not hold o.mu.
func (o *origin) isAtLimit() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.isFull(time.Now())
}

// isRefusing reports whether the origin has just answered that it is full. s.mu must be held.
func (s *originState) isRefusing(now time.Time) bool { return now.Before(s.refusesUntil) }

// isUsable reports whether the origin may receive new sessions. s.mu must be held.
func (s *originState) isUsable() bool { return s.health.Usable() && !s.agent.rejectsSessions() }

// requestProbe triggers an immediate health check without blocking.
func (s *originState) requestProbe() { proxy.Notify(s.wake) }
