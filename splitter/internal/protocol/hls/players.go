package hls

import (
	"net/netip"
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
}

// A playerID distinguishes players, as far as their requests allow.
type playerID struct {
	addr               netip.Addr
	subject, userAgent string
}

func idOf(v *proxy.Viewer) playerID { return playerID{v.Addr.Addr(), v.Subject, v.UserAgent} }

// A player is a viewer of HLS or DASH.
type player struct {
	viewer   *proxy.Viewer // of its first request
	meter    *live.ViewerTrafficMeter
	pending  int       // requests in progress; guarded by playerSet.mu
	lastSeen time.Time // when the last request ended; guarded by playerSet.mu
}

// Status implements live.Viewer.
func (p *player) Status() live.ViewerStatus {
	return p.meter.Status("http", p.viewer.Addr.String(), p.viewer.UserAgent)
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
	p.pending++
	s.players[idOf(p.viewer)] = p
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
		}
	}
	return gone, len(s.players)
}

// maxPlayers bounds the players of one feed. A client that varies its User-Agent creates one with each request.
const maxPlayers = 100_000

func (s *playerSet) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.players)
}
