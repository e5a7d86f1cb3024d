package admission

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"weir/admission/addresses"
)

// handoverTTL is how long the HTTP viewers of an old process take to move to this one.
const handoverTTL = 15 * time.Second

// A Handover says who was playing at the old process of an upgrade. Those clients are new to the next process, but must
// neither wait nor lose their places to a crowd. Its JSON form is shared with other releases.
type Handover struct {
	IsListed bool         // false from a release that lacks the lists, where any client may have been playing
	IsFull   bool         // there was no room for others
	Clients  []netip.Addr // sorted
	Encoders []netip.Addr
	Checkers []netip.Addr // of health
	Sessions []uint64     // see whepSessions
}

// Handover returns the value of Config.Handover for the next process.
func (g *Gate) Handover() Handover {
	g.slots.mu.Lock()
	clients := slices.Collect(maps.Keys(g.slots.clients))
	g.slots.mu.Unlock()
	slices.SortFunc(clients, netip.Addr.Compare)
	return Handover{
		IsListed: true, IsFull: g.isBusy(), Clients: clients, Encoders: g.encoders.Keys(), Checkers: g.checkers.Keys(),
		Sessions: g.sessions.paths.Keys(),
	}
}

// inherit applies a Handover, which may be nil.
func (g *Gate) inherit(h *Handover) {
	if h == nil {
		return
	}
	g.handover, g.handoverEnd = *h, time.Now().Add(handoverTTL)
	for _, a := range h.Encoders {
		g.encoders.Add(a, struct{}{})
	}
	for _, a := range h.Checkers {
		g.checkers.Add(a, struct{}{})
	}
	for _, id := range h.Sessions {
		g.sessions.paths.Add(id, struct{}{})
	}
}

// wasPlaying reports whether a client is expected to come from the old process.
func (g *Gate) wasPlaying(a netip.Addr) bool {
	if time.Now().After(g.handoverEnd) {
		return false
	}
	_, isListed := slices.BinarySearchFunc(g.handover.Clients, addresses.Client(a), netip.Addr.Compare)
	return isListed || !g.handover.IsListed
}

// isReserved reports whether all room is needed for the viewers of the old process.
func (g *Gate) isReserved() bool { return g.handover.IsFull && time.Now().Before(g.handoverEnd) }
