package hls

import (
	"net/netip"
	"sync"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// hlsPlayers are those of one feed: each is one viewer, however much it asks for. The lock is held for moments only, so that a
// crowd that is woken by the same part finds it free.
type playerSet struct {
	mu      sync.Mutex // after hlsOutput.mu, before no other
	players map[playerID]*player
}

// A playerID is what tells players from each other, as far as requests can.
type playerID struct {
	addr               netip.Addr
	subject, userAgent string
}

func idOf(v *proxy.Viewer) playerID { return playerID{v.Addr.Addr(), v.Subject, v.UserAgent} }

// A player is a viewer of HLS or DASH.
type player struct {
	viewer   *proxy.Viewer // of its first request
	meter    *live.Meter
	pending  int       // requests; the lock of all players guards it
	lastSeen time.Time // when the last one ended; likewise
}

// Status implements live.Viewer.
func (p *player) Status() live.ViewerStatus {
	return p.meter.Status("http", p.viewer.Addr.String(), p.viewer.UserAgent)
}

// take begins a request of a viewer who is known; nil for others. It has to be done afterwards.
func (s *playerSet) begin(v *proxy.Viewer) *player {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.players[idOf(v)]
	if p != nil {
		p.pending++
	}
	return p
}

// add is take for a viewer who is new.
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

// dismiss returns those who have not asked for anything since then, and have no request open. left is how many are there still.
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

func (s *playerSet) isFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.players) >= maxPlayers
}
