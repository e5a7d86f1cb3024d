package origin

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy/format/problem"
)

// SetDrain stops new sessions at an origin and hands over its live ones, or puts it back in rotation with slow start. A
// hostname selects all of its addresses, also later ones. The drain applies only to this node and lasts until it
// restarts. Errors are *problem.Details.
func (b *Balancer) SetDrain(name string, on bool) error {
	if drain, _ := b.FindSharedDrain(name); drain != "" && !on {
		return problem.New(http.StatusConflict,
			"the origin is drained at every edge; use weir origins -resume %s -everywhere", drain)
	}
	if b.table.drain(name, on, time.Now()) == 0 {
		return problem.New(http.StatusNotFound, "no origin has this name; weir origins lists them")
	}
	b.log.Info("origin drain changed through the admin API", zap.String("origin", name), zap.Bool("draining", on))
	return nil
}

// drain starts or ends the drain of all origins with the given name, and returns their number.
func (t *originTable) drain(name string, on bool, now time.Time) (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.allLocked() {
		if !o.hasName(name) {
			continue
		}
		n++
		if o.agent.adminDrain && !on {
			o.health.Recovered = now
		}
		o.agent.adminDrain = on
		if !on {
			maps.DeleteFunc(t.pendingDrains, func(at string, _ bool) bool { return strings.HasPrefix(at, name+"@") })
		}
		if !on || name == o.Entry.Name {
			for _, address := range t.origins[o.Entry] {
				address.isNameDrained = on
			}
		}
	}
	return n
}

// inheritDrain gives a hostname's addresses the state of its local drain. originTable.mu must be held.
func inheritDrain(before, now []*origin) {
	on := slices.ContainsFunc(before, func(o *origin) bool { return o.isNameDrained && o.agent.adminDrain })
	for _, o := range now {
		if o.isNameDrained != on {
			o.isNameDrained, o.agent.adminDrain = on, on
		}
	}
}

// Drains returns the names of the origins that an operator has drained.
func (b *Balancer) Drains() (names []string) {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	for _, o := range b.table.allLocked() {
		if o.agent.adminDrain {
			names = append(names, o.name)
		}
		if o.isNameDrained && !slices.Contains(names, o.Entry.Name) {
			names = append(names, o.Entry.Name)
		}
	}
	return slices.AppendSeq(names, maps.Keys(b.table.pendingDrains))
}

// RestoreDrains applies the result of Drains in a previous process. Call it before Run.
func (b *Balancer) RestoreDrains(names []string) {
	pending := map[string]bool{}
	for _, name := range names {
		if b.table.drain(name, true, time.Now()) == 0 {
			pending[name] = true
		}
	}
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	b.table.pendingDrains = pending
}

// RTMPDrains returns the names of the RTMP origins that an operator or an agent has drained.
func (b *Balancer) RTMPDrains() (names []string) {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	for _, o := range b.table.allLocked() {
		if protocolOf(o.Entry) == rtmpProtocol && o.agent.isDraining() {
			names = append(names, o.name)
		}
	}
	return names
}

// SetRTMPDrains applies the result of RTMPDrains in a newer process, since this one has no admin API or gossip left.
func (b *Balancer) SetRTMPDrains(names []string) {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	for _, o := range b.table.allLocked() {
		if protocolOf(o.Entry) == rtmpProtocol {
			o.agent.adminDrain, o.agent.draining = slices.Contains(names, o.name), false
		}
	}
}

// applyPendingDrains drains those of the newly resolved origins that RestoreDrains has named.
func (t *originTable) applyPendingDrains(resolved []*origin) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range resolved {
		if t.pendingDrains[o.name] {
			o.agent.adminDrain = true
			delete(t.pendingDrains, o.name)
		}
	}
}
