package hls

import (
	"hash/maphash"
	"net/netip"
	"strings"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// A playerSet holds the players of one feed. It has a lock of its own that is held only briefly, because every new part
// wakes all players at once.
type playerSet struct {
	mu      sync.Mutex
	players map[playerID]*player
	peers   int // edges among them
}

// A playerID distinguishes players, as far as their requests allow.
type playerID struct {
	addr netip.Addr
	name uint64 // a hash of the subject and the User-Agent
}

var playerSeed = maphash.MakeSeed()

func idOf(v *proxy.Viewer) playerID {
	return playerID{v.Addr.Addr(), maphash.Comparable(playerSeed, [2]string{v.Subject, v.UserAgent})}
}

// A player is a viewer of HLS or DASH.
type player struct {
	meter    *live.ViewerTrafficMeter
	isPeer   bool
	pending  int       // requests in progress; guarded by playerSet.mu
	lastSeen time.Time // when the last request ended; guarded by playerSet.mu

	mu     sync.Mutex    // acquired after playerSet.mu
	viewer *proxy.Viewer // of its first request; see forgetRequest
}

// maxUserAgent is the number of bytes that a player keeps of its User-Agent.
const maxUserAgent = 256

// forgetRequest keeps only what Status needs. A player outlives its first request, whose header may have 64 KiB.
func (p *player) forgetRequest() {
	p.mu.Lock()
	defer p.mu.Unlock()
	agent := p.viewer.UserAgent
	p.viewer = &proxy.Viewer{Addr: p.viewer.Addr, UserAgent: strings.Clone(agent[:min(len(agent), maxUserAgent)])}
}

// IsPeer implements live.PeerViewer.
func (p *player) IsPeer() bool { return p.isPeer }

// Status implements live.Viewer.
func (p *player) Status() live.ViewerStatus {
	p.mu.Lock()
	v := p.viewer
	p.mu.Unlock()
	return p.meter.Status("http", v.Addr.String(), v.UserAgent)
}

// HasPlayer implements live.PlayerOutput.
func (o *feedOutput) HasPlayer(v *proxy.Viewer) bool {
	o.players.mu.Lock()
	defer o.players.mu.Unlock()
	return o.players.players[idOf(v)] != nil
}

// begin records that a known player has a request in progress, and returns the player. The caller must pass it to done
// when the request ends. begin returns nil if the player is new.
func (s *playerSet) begin(v *proxy.Viewer) *player {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.players[idOf(v)]
	if p != nil {
		p.pending++
	}
	return p
}

// add adds a new player with one request in progress. The caller must pass it to done when that request ends.
func (s *playerSet) add(p *player) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.players == nil {
		s.players = map[playerID]*player{}
	}
	if p.isPeer {
		s.peers++
	}
	p.pending++
	s.players[idOf(p.viewer)] = p
	p.forgetRequest()
}

func (s *playerSet) done(p *player) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p.pending--
	p.lastSeen = time.Now()
}

// sweep removes and returns the players that have had no request in progress since the given time. left is the number
// that remain.
func (s *playerSet) sweep(since time.Time) (gone []*player, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, p := range s.players {
		if p.pending == 0 && p.lastSeen.Before(since) {
			delete(s.players, id)
			gone = append(gone, p)
			if p.isPeer {
				s.peers--
			}
		}
	}
	return gone, len(s.players)
}

// countIfQuiet returns the number of players if none has had a request since the given time, and otherwise 0.
func (s *playerSet) countIfQuiet(since time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.players {
		if p.pending > 0 || p.lastSeen.After(since) {
			return 0
		}
	}
	return len(s.players)
}

// maxPlayers bounds the players of one feed. A client that varies its User-Agent creates one with each request.
const maxPlayers = 100_000

func (s *playerSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.players)
}

// hasViewers reports whether there is a player that is not another edge.
func (s *playerSet) hasViewers() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.players) > s.peers
}
