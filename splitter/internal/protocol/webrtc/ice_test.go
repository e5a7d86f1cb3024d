package webrtc

import (
	"net/netip"
	"testing"
	"time"

	"github.com/pion/stun/v4"

	"weir/proxy"
	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

var peerCredentials = iceCredentials{"peer", "password-of-the-peer-0123"}

// An icePeer plays the controlling agent, on a clock of its own.
type icePeer struct {
	*agent
	session iceSession
	now     time.Time
}

func newICEPeer() *icePeer {
	a := newAgent()
	return &icePeer{a, iceSession{a.restart(peerCredentials), peerCredentials}, time.Unix(1e9, 0)}
}

func linkOf(n int) link { return link{remote: proxytest.Addr(n)} }

func decoded(b []byte) *stun.Message {
	m := &stun.Message{Raw: b}
	if m.Decode() != nil {
		return nil
	}
	return m
}

func (p *icePeer) request() *stun.Message {
	return stun.MustBuild(stun.TransactionID, stun.BindingRequest, stun.RawAttribute{Type: stun.AttrUseCandidate},
		stun.NewUsername(p.session.local.ufrag+":"+p.session.remote.ufrag),
		stun.NewShortTermIntegrity(p.session.local.password), stun.Fingerprint)
}

// nominate sends a check, and returns the agent's replies.
func (p *icePeer) nominate(from link) [][]byte {
	_, replies := p.handleRequest(p.request(), from, p.now)
	return replies
}

func (p *icePeer) answer(check []byte, from link) {
	p.handleResponse(stun.MustBuild(stun.NewTransactionIDSetter(decoded(check).TransactionID), stun.BindingSuccess,
		stun.NewShortTermIntegrity(p.session.remote.password)), from, p.now)
}

func (p *icePeer) connect(from link) { p.answer(p.nominate(from)[0], from) }

func (p *icePeer) wantSelected(t *testing.T, when string, want link) {
	t.Helper()
	var got link
	if selected := p.selected.Load(); selected != nil {
		got = selected.link
	}
	if got != want {
		t.Fatalf("%s: media goes to %v, want %v", when, got, want)
	}
}

func TestMediaGoesOnlyToProvenAddresses(t *testing.T) {
	p, own, other := newICEPeer(), linkOf(1), linkOf(2)
	check := p.nominate(own)[0]
	p.wantSelected(t, "before the answer", link{})
	p.answer(check, own)
	p.wantSelected(t, "after the answer", own)

	unseen := p.nominate(other)[0]
	p.answer(check, other)
	p.answer(p.paths[0].check(p.now), other)
	p.wantSelected(t, "after answers with the transaction IDs of another address", own)
	p.answer(unseen, own)
	p.wantSelected(t, "after an answer from another address", own)
	p.session.remote.password = "wrong"
	p.answer(unseen, other)
	p.wantSelected(t, "after an answer with a wrong password", own)
	p.session.remote = peerCredentials
	p.answer(unseen, other)
	p.wantSelected(t, "after the second address has answered", other)
}

func TestInvalidChecksGetNoReply(t *testing.T) {
	for name, spoil := range map[string]func(*iceSession){
		"password":    func(s *iceSession) { s.local.password += "x" },
		"ufrag":       func(s *iceSession) { s.remote.ufrag += "x" },
		"no previous": func(s *iceSession) { *s = iceSession{} },
	} {
		p := newICEPeer()
		if spoil(&p.session); p.nominate(linkOf(1)) != nil || len(p.paths) > 0 {
			t.Errorf("%s: the check was accepted", name)
		}
	}
}

func TestChecksAreBounded(t *testing.T) {
	p, answered := newICEPeer(), 0
	p.connect(linkOf(1))
	for i := range 1000 {
		if p.nominate(linkOf(2+i)) != nil {
			answered++
		}
	}
	if answered != 2*checkRate-1 || len(p.paths) != maxPaths || p.find(linkOf(1)) == nil {
		t.Errorf("answered %d checks and kept %d paths; selected path: %v", answered, len(p.paths), p.find(linkOf(1)))
	}
}

func TestConsentExpires(t *testing.T) {
	p := newICEPeer()
	p.connect(linkOf(1))
	for range 60 {
		p.now = p.now.Add(time.Second)
		if check, ok := p.refreshConsent(p.now); !ok {
			t.Fatal("consent has expired, although the peer answers")
		} else if check != nil {
			p.answer(check, linkOf(1))
		}
	}
	p.now = p.now.Add(consentTimeout)
	p.nominate(linkOf(1))
	if _, ok := p.refreshConsent(p.now); ok {
		t.Error("the peer's own checks, whose source may be forged, have extended consent")
	}
}

func TestICERestartKeepsThePathUntilANewOneWorks(t *testing.T) {
	p := newICEPeer()
	p.connect(linkOf(1))
	remote := iceCredentials{"next", "password-after-the-restart"}
	next := iceSession{p.restart(remote), remote}
	if p.nominate(linkOf(1)) == nil {
		t.Error("the previous credentials are refused")
	}
	p.wantSelected(t, "after the restart", linkOf(1))
	p.session = next
	p.connect(linkOf(2))
	p.wantSelected(t, "after a check with the new credentials", linkOf(2))
}

func TestTCPReplacesOnlyAnIdleUDPPath(t *testing.T) {
	p, tcp := newICEPeer(), link{remote: proxytest.Addr(1), tcp: &tcpLink{}}
	p.connect(linkOf(1))
	p.connect(tcp)
	p.wantSelected(t, "while UDP works", linkOf(1))
	p.now = p.now.Add(2 * consentInterval)
	p.connect(tcp)
	p.wantSelected(t, "after UDP has fallen silent", tcp)
}

func TestMediaFollowsChecksWithoutNomination(t *testing.T) {
	p := newICEPeer()
	p.connect(linkOf(1))
	check := func(from link) []byte {
		_, replies := p.handleRequest(stun.MustBuild(stun.TransactionID, stun.BindingRequest,
			stun.NewUsername(p.session.local.ufrag+":"+p.session.remote.ufrag),
			stun.NewShortTermIntegrity(p.session.local.password)), from, p.now)
		return replies[0]
	}
	p.answer(check(linkOf(2)), linkOf(2))
	p.wantSelected(t, "while the peer checks the first path", linkOf(1))
	p.now = p.now.Add(5 * time.Second)
	ours := check(linkOf(3))
	p.wantSelected(t, "before the new port is proven", linkOf(1))
	p.answer(ours, linkOf(3))
	p.wantSelected(t, "after the checks have moved", linkOf(3))
}

func TestTieBreakerIsRandom(t *testing.T) {
	of := func(p *icePeer) string {
		return string(must(decoded(p.nominate(linkOf(1))[0]).Get(stun.AttrICEControlled)))
	}
	if a, b := of(newICEPeer()), of(newICEPeer()); a == b || len(a) != 8 {
		t.Errorf("two agents have the tie-breakers %x and %x", a, b)
	}
}

func TestAddressesAreSharedWithinBounds(t *testing.T) {
	s := &Server{byID: map[string]*session{}, byAddr: map[netip.AddrPort][]*session{}}
	for i := range maxSessionsPerAddr + 1 {
		c := &session{id: string(rune('a' + i)), agent: newAgent()}
		if s.byID[c.id] = c; s.claim(proxytest.Addr(1), c) != (i < maxSessionsPerAddr) {
			t.Errorf("claim %d has the wrong result", i)
		}
	}
	if first := s.sessionsOn(linkOf(1))[0]; first != s.byID["a"] {
		t.Error("the first session has lost its address")
	}
	for i := range 1000 {
		s.claim(proxytest.Addr(2+i), s.byID["b"])
	}
	if len(s.byAddr) != maxPaths+1 {
		t.Errorf("%d addresses, want %d", len(s.byAddr), maxPaths+1)
	}
}

func TestPendingSessionsAreBounded(t *testing.T) {
	s := &Server{byID: map[string]*session{}, pending: map[*session]netip.Addr{}}
	offer := func(client int) error { return s.add(&session{}, netip.AddrFrom4([4]byte{10, 0, 0, byte(client)})) }
	host := netip.MustParseAddr("2001:db8::")
	for range 2 * maxPendingPerClient {
		offer(0)
		host = host.Next()
		s.add(&session{}, host)
	}
	if len(s.pending) != 2*maxPendingPerClient {
		t.Errorf("an IPv4 address and an IPv6 /64 have %d sessions", len(s.pending))
	}
	for i := range maxPending {
		offer(i)
	}
	if err := offer(1); len(s.pending) != maxPending || proxytest.ReasonOf(err) != proxy.TooFast {
		t.Errorf("%d sessions, and then %v", len(s.pending), err)
	}
}

func TestOneClientCannotTakeAllOffers(t *testing.T) {
	var l offerLimiter
	now := time.Unix(1e9, 0)
	accepted := func(client netip.Addr) (n int) {
		for range 2 * maxOffers {
			if l.take(client, now) == 0 {
				n++
			}
		}
		return n
	}
	host := netip.MustParseAddr("2001:db8::1")
	if first, same := accepted(host), accepted(host.Next()); first != maxOffers/2 || same != 0 {
		t.Errorf("two addresses of a /64 got %d and %d offers", first, same)
	}
	if n := accepted(proxytest.Addr(0).Addr()); n != fairOffers {
		t.Errorf("another client got %d offers", n)
	}
	for i := range 200 {
		accepted(netip.AddrFrom4([4]byte{10, 1, 0, byte(i)}))
	}
	if wait := l.take(netip.IPv6Loopback(), now); l.total != maxOffers || l.take(host, now.Add(wait)) != 0 {
		t.Errorf("%d offers in the window, or none after %v", l.total, wait)
	}
}

func TestTCPQueueIsBounded(t *testing.T) {
	l := &tcpLink{}
	for range 1000 {
		l.write(make([]byte, 1022))
	}
	if len(l.queue) != maxTCPQueue {
		t.Errorf("%d bytes are queued", len(l.queue))
	}
}

func FuzzSTUN(f *testing.F) {
	f.Add(newICEPeer().request().Raw)
	f.Fuzz(func(t *testing.T, b []byte) {
		if p, m := newICEPeer(), decoded(b); m != nil {
			p.nominate(linkOf(1))
			p.handleRequest(m, linkOf(2), p.now)
			p.handleResponse(m, linkOf(1), p.now)
			p.wantSelected(t, "without the password", link{})
		}
	})
}
