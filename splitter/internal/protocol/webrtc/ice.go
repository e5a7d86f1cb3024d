package webrtc

import (
	"crypto/rand"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pion/stun/v4"
	"golang.org/x/time/rate"

	"weir/splitter/internal/transport/netio"
)

const (
	// maxPaths bounds the paths of a session. A peer checks each of its interfaces against each of our candidates.
	maxPaths = 32
	// checkRate is how many checks of a peer are answered per second, with a burst of twice as many. Browsers send at
	// most 40.
	checkRate = 50
	// consentInterval is how often a peer must confirm that it still wants media, and consentTimeout when its session
	// ends without that (RFC 7675 §5.1).
	consentInterval = 4 * time.Second
	consentTimeout  = 20 * time.Second
)

// A link identifies how packets of a peer arrive.
type link struct {
	remote netip.AddrPort
	local  netip.Addr // where a UDP datagram was sent to; zero if unknown
	tcp    *tcpLink   // nil for UDP
}

// A path is a link over which a peer has sent a valid connectivity check.
type path struct {
	link
	addr *net.UDPAddr // remote

	// These are guarded by agent.mu.
	credentials iceSession
	transaction [stun.TransactionIDSize]byte // of our own check
	asked       time.Time                    // when it was last sent
	checked     time.Time                    // last check of the peer
	answered    time.Time                    // last answer to our own check; zero while the address is unproven
	rtt         time.Duration                // of that check
	isNominated bool
}

// send sends a packet, which must stay valid until b is sent.
func (p *path) send(b *netio.PortBatch, pkt []byte) {
	switch {
	case pkt == nil:
	case p.tcp != nil:
		p.tcp.write(pkt)
	default:
		b.Add(pkt, p.addr, p.local)
	}
}

// iceCredentials are the values of a=ice-ufrag and a=ice-pwd.
type iceCredentials struct{ ufrag, password string }

// An iceSession holds the credentials of both sides between two ICE restarts.
type iceSession struct{ local, remote iceCredentials }

// An agent is an ICE-lite agent (RFC 8445 §2.5), which needs none of the peer's candidates. It does no I/O.
//
// Unlike most lite agents it sends checks of its own, and selects only a path that has answered one. A peer knows the
// password, and could otherwise direct the media to any address by forging the source of a check.
type agent struct {
	selected  atomic.Pointer[path] // nil until connected is closed
	connected chan struct{}
	// trustsFirst selects the first path without proof. It is for publishers, which are sent no media: ffmpeg does not
	// answer checks once its handshake has begun.
	trustsFirst bool

	mu       sync.Mutex
	sessions [2]iceSession // current and previous
	paths    []*path
	checks   *rate.Limiter
	consent  time.Time // when the peer last confirmed the selected path
}

func newAgent() *agent {
	return &agent{connected: make(chan struct{}), checks: rate.NewLimiter(checkRate, 2*checkRate)}
}

// restart begins an ICE session with the peer's credentials, and returns ours.
func (a *agent) restart(remote iceCredentials) (local iceCredentials) {
	local = iceCredentials{ufrag: rand.Text()[:16], password: rand.Text()}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sessions = [2]iceSession{{local, remote}, a.sessions[0]}
	return local
}

func (a *agent) current() iceSession {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.sessions[0]
}

// handleRequest processes a connectivity check. It returns the path and the messages to send on it, or nil if the check
// is invalid or one too many.
func (a *agent) handleRequest(m *stun.Message, from link, now time.Time) (p *path, replies [][]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	username, _ := m.Get(stun.AttrUsername)
	i := slices.IndexFunc(a.sessions[:], func(s iceSession) bool {
		return s.local.ufrag != "" && string(username) == s.local.ufrag+":"+s.remote.ufrag
	})
	if i < 0 {
		return nil, nil
	}
	integrity := stun.NewShortTermIntegrity(a.sessions[i].local.password)
	if integrity.Check(m) != nil || !a.checks.AllowN(now, 1) {
		return nil, nil
	}
	p = a.pathOn(from)
	p.credentials, p.checked = a.sessions[i], now
	if p.answered.IsZero() || p != a.selected.Load() && now.Sub(p.answered) > consentInterval {
		p.answered = time.Time{}
		replies = append(replies, p.check(now))
	}
	if m.Contains(stun.AttrUseCandidate) {
		p.isNominated = true
		a.consider(p, now)
	}
	if a.trustsFirst && a.selected.Load() == nil {
		a.choose(p, now)
	}
	mapped := &stun.XORMappedAddress{IP: p.addr.IP, Port: p.addr.Port}
	response := stun.MustBuild(stun.NewTransactionIDSetter(m.TransactionID), stun.BindingSuccess, mapped, integrity,
		stun.Fingerprint)
	return p, append(replies, response.Raw)
}

// pathOn returns the path of a link. It may drop the path that has been idle longest to add one.
func (a *agent) pathOn(l link) *path {
	if p := a.find(l); p != nil {
		return p
	}
	if len(a.paths) == maxPaths {
		slices.SortFunc(a.paths, func(p, q *path) int { return p.checked.Compare(q.checked) })
		i := slices.IndexFunc(a.paths, func(p *path) bool { return p != a.selected.Load() })
		a.paths = slices.Delete(a.paths, i, i+1)
	}
	p := &path{link: l, addr: net.UDPAddrFromAddrPort(l.remote), transaction: stun.NewTransactionID()}
	a.paths = append(a.paths, p)
	return p
}

func (a *agent) find(l link) *path {
	if i := slices.IndexFunc(a.paths, func(p *path) bool { return p.link == l }); i >= 0 {
		return a.paths[i]
	}
	return nil
}

// check returns our own connectivity check for p. Only a receiver at that address learns its transaction ID.
func (p *path) check(now time.Time) []byte {
	const peerReflexive = "\x6e\xff\xff\xff" // a priority (RFC 8445 §7.1.1)
	p.asked = now
	s := p.credentials
	tieBreaker := s.local.ufrag[:8] // must be random (RFC 8445 §16.1); libjuice refuses 0
	return stun.MustBuild(stun.NewTransactionIDSetter(p.transaction), stun.BindingRequest,
		stun.NewUsername(s.remote.ufrag+":"+s.local.ufrag),
		stun.RawAttribute{Type: stun.AttrPriority, Value: []byte(peerReflexive)},
		stun.RawAttribute{Type: stun.AttrICEControlled, Value: []byte(tieBreaker)},
		stun.NewShortTermIntegrity(s.remote.password), stun.Fingerprint).Raw
}

// handleResponse processes the answer to one of our checks, and ignores any other message.
func (a *agent) handleResponse(m *stun.Message, from link, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.find(from)
	if p == nil || m.Type != stun.BindingSuccess || m.TransactionID != p.transaction ||
		stun.NewShortTermIntegrity(p.credentials.remote.password).Check(m) != nil {
		return
	}
	p.answered, p.rtt, p.transaction = now, now.Sub(p.asked), stun.NewTransactionID()
	if p == a.selected.Load() {
		a.consent = now
	}
	a.consider(p, now)
}

// consider selects p if it is proven, and either the first such path, or nominated, or the one to which the peer's
// checks have moved: Firefox does not nominate again after its NAT has changed the port. Some peers nominate every path
// that works, so TCP does not replace a nominated UDP path that is still in use.
func (a *agent) consider(p *path, now time.Time) {
	switch old := a.selected.Load(); {
	case p == old || p.answered.IsZero():
	case old == nil, p.checked.Sub(old.checked) > consentInterval:
		a.choose(p, now)
	case p.isNominated && (p.tcp == nil || !old.isNominated):
		old.isNominated = false
		a.choose(p, now)
	}
}

func (a *agent) choose(p *path, now time.Time) {
	if a.consent = now; a.selected.Swap(p) == nil {
		close(a.connected)
	}
}

// refreshConsent returns a check to send on the selected path if one is due. ok is false once consent has expired.
func (a *agent) refreshConsent(now time.Time) (check []byte, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	age := now.Sub(a.consent)
	if age >= consentInterval {
		check = a.selected.Load().check(now)
	}
	return check, age < consentTimeout
}

// roundTrip returns the round-trip time of the selected path, which must exist.
func (a *agent) roundTrip() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.selected.Load().rtt
}

// confirm counts authentic media from a publisher as consent.
func (a *agent) confirm(now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.consent = now
}
