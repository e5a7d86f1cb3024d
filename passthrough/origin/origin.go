package origin

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/health"
)

// An origin is one address of a site: a server with media. It does not change,
// but for its state.
type origin struct {
	*originConfig
	*originState
	name string          // the site's, and @ADDR if that has several addresses
	addr string          // to dial: the address, or host:port while that is not known
	http *http.Transport // its own connections; nil for RTSP
}

// A state is what is known of an origin. It outlives the origin when the site's
// name gets or loses another address, which only changes the origin's name.
type originState struct {
	mu   *sync.Mutex   // the balancer's: a choice looks at all origins of a pool at once
	wake chan struct{} // asks for a probe at once; capacity 1

	health     health.Health
	agent      agentState // its agent's
	login      loginState
	backoff    loginBackoff
	links      map[*linkConn]*handoverState
	logged     string // the state that the log was told last
	sessions   int
	reserved   int       // sessions that have chosen this origin and have not entered
	reservedAt time.Time // when it was last chosen

	headerLatency, bodyLatency latencyEstimate // over HTTP: until an answer's header, and in a body
	awaitingHeader             atomic.Int64    // requests over HTTP without an answer yet: none of them goes on

	checker health.Probe // used by the one that watches
	originStats
}

// A history is what the status page and metrics tell of an origin; nothing is decided by it. The balancer's lock
// guards it.
type originStats struct {
	dials, failures            uint64
	lastDial                   time.Time
	lastErr                    string
	lastErrAt                  time.Time
	downReason                 string    // it is down or ejected
	since                      time.Time // it is in its state
	probes, probeFails, ejects uint64
	probedAt                   time.Time
	probeDuration              time.Duration
}

// promiseAge is how long one who has chosen an origin may take to enter it. It
// only has to outlast a busy scheduler.
const reservationTTL = time.Second

func (b *Balancer) newState(s *originConfig) *originState {
	return &originState{mu: &b.mu, wake: make(chan struct{}, 1), logged: health.Idle, checker: s.probe}
}

// newOrigin returns an origin of s. addr is where it is, its zero value for where
// the system finds the name; one of several has it in its name.
func (b *Balancer) newOrigin(s *originConfig, st *originState, addr netip.Addr, several bool) *origin {
	o := &origin{originConfig: s, originState: st, name: s.name, addr: s.hostport()}
	if addr.IsValid() {
		o.addr = hostport(addr, s.port)
	}
	if several {
		o.name += "@" + addr.String()
	}
	if s.isHTTP() {
		o.http = b.newTransport(o)
	}
	return o
}

// target is the URL to ask this origin for; escaped is a path as it stands in a
// URL. A source has a URL of its own, whatever it is asked for.
func (s *originConfig) target(escaped string) *url.URL {
	u := *s.url
	if s.source != "" {
		return &u
	}
	if u.Path == "" {
		u.Path = "/" // else JoinPath would make the path relative
	}
	return u.JoinPath(escaped)
}

// enter counts a session or a request in progress until leave, which may be
// called more than once.
func (o *origin) acquire() (release func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.acquireLocked()
}

// claim is enter for sessions that heed the origin's cap. first is the one that
// candidates put first, which has promised the place to the caller.
func (o *origin) tryAcquire(first bool) (release func(), ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !first {
		if o.isFull(time.Now()) {
			return nil, false
		}
		o.reserved++ // count takes one back, which must not be somebody else's
	}
	return o.acquireLocked(), true
}

// count is called with mu held.
func (o *origin) acquireLocked() (release func()) {
	o.sessions++
	o.agent.opened++
	o.reserved = max(0, o.reserved-1)
	var once sync.Once
	return func() { once.Do(o.release) }
}

func (o *origin) release() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sessions--
	o.agent.opened = max(0, o.agent.opened-1)
}

// promise counts a session that is about to enter, so that many who choose at
// once do not all see the same load; mu is held.
func (o *origin) reserve(now time.Time) {
	o.reserved = o.load(now) - o.sessions + 1 // load forgets the old ones
	o.reservedAt = now
}

// load is the sessions there are, and those that are about to come; mu is held.
// Promises that were not kept are forgotten.
func (o *origin) load(now time.Time) int {
	if now.Sub(o.reservedAt) > reservationTTL {
		o.reserved = 0
	}
	return o.sessions + o.reserved
}

// full is called with mu held. What an agent counts are all edges' sessions.
func (o *origin) isFull(now time.Time) bool {
	own := o.load(now)
	if o.max > 0 && own >= o.max {
		return true
	}
	all := own
	if n, ok := o.agent.load(); ok {
		all = n + o.reserved
	}
	return o.agent.capacity > 0 && all >= o.agent.capacity
}

// usable reports whether viewers may be sent there; mu is held.
func (s *originState) isUsable() bool { return s.health.Usable() && !s.agent.rejectsSessions() }

// remember is called with mu held.
func (o *origin) setLastError(text string, now time.Time) { o.lastErr, o.lastErrAt = text, now }

// askForProbe never blocks.
func (s *originState) requestProbe() {
	select {
	case s.wake <- struct{}{}:
	default: // it has been asked for
	}
}

// redact takes the origin's secrets out of a text written elsewhere. A short
// password may take more with it than itself; that is the lesser evil.
func (s *originConfig) redact(text string) string {
	var secrets []string
	for _, q := range []string{s.url.RawQuery, s.probe.Query} {
		if q != "" {
			secrets = append(secrets, "?"+q, "")
		}
	}
	if user := s.url.User; user != nil {
		secrets = append(secrets, user.String()+"@", "")
		if password, _ := user.Password(); password != "" {
			secrets = append(secrets, password, "***", url.QueryEscape(password), "***", url.PathEscape(password), "***")
		}
	}
	if s.source != "" && s.isDialed() && len(s.url.Path) > 1 { // see newSource
		secrets = append(secrets, s.url.EscapedPath(), "/***", s.url.Path, "/***")
	}
	return strings.NewReplacer(secrets...).Replace(text)
}
