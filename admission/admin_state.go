package admission

import (
	"net/netip"
	"time"
)

// Orders are what operators have ordered a gate, for the one of a new process that takes its place.
type AdminState struct {
	Bans   map[netip.Prefix]time.Time // until when
	Drains bool
}

// Orders returns those that hold now.
func (g *Gate) AdminState() AdminState {
	o := AdminState{map[netip.Prefix]time.Time{}, g.draining.Load()}
	if t := g.manualBans.table.Load(); t != nil {
		for p, b := range t.All() {
			o.Bans[p] = b.until
		}
	}
	return o
}

// Obey takes over the orders of another gate.
func (g *Gate) RestoreAdminState(o AdminState) {
	now := time.Now()
	for p, until := range o.Bans {
		if until.After(now) {
			g.manualBans.add(p, until.Sub(now), now) //nolint:errcheck // there are as many as the other gate had
		}
	}
	g.draining.Store(o.Drains)
}
