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
	g.manualBans.update(o.Bans, time.Now())
	g.draining.Store(o.Drains)
}

// UpdateBans bans each prefix until its time, and disconnects its viewers. A time that has passed lifts the manual ban.
func (g *Gate) UpdateBans(bans map[netip.Prefix]time.Time) {
	g.manualBans.update(bans, time.Now())
	g.recheckViewers()
}
