package admission

import (
	"net/netip"
	"time"
)

// AdminState is the state set through the admin API. An upgrade hands it to the new process.
type AdminState struct {
	Bans   map[netip.Prefix]time.Time // expiry times
	Drains bool
}

// AdminState returns the current manual bans and drain state.
func (g *Gate) AdminState() AdminState {
	o := AdminState{map[netip.Prefix]time.Time{}, g.draining.Load()}
	if t := g.manualBans.table.Load(); t != nil {
		for p, b := range t.All() {
			o.Bans[p] = b.until
		}
	}
	return o
}

// RestoreAdminState applies the manual bans and drain state of a previous process.
func (g *Gate) RestoreAdminState(o AdminState) {
	now := time.Now()
	for p, until := range o.Bans {
		if until.After(now) {
			g.manualBans.add(p, until.Sub(now), now) //nolint:errcheck // the previous process had the same bound
		}
	}
	g.draining.Store(o.Drains)
}
