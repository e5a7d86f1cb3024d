package origin

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
)

var _ proxy.AdminProvider = (*Balancer)(nil)

// Admin implements [proxy.AdminProvider]. The handler is mounted behind proxy/server/admin, which checks the token and rejects
// cross-site requests. It serves:
//
//	GET /list           lists the origins, as in Status
//	PUT /drain/NAME     stops new sessions and hands over live ones; returns {"origins": N}
//	DELETE /drain/NAME  puts the origin back in rotation, with slow start
//
// NAME is a name from the list. A hostname selects all of its addresses, also later ones. A drain applies only to this
// node and lasts until it restarts.
func (b *Balancer) Admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", adminHelp)
	mux.HandleFunc("GET /list", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, b.Status()) })
	mux.HandleFunc("PUT /drain/{name...}", b.serveDrain)
	mux.HandleFunc("DELETE /drain/{name...}", b.serveDrain)
	return mux
}

func adminHelp(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, "GET list           list the origins\n"+ //nolint:errcheck // the client has disconnected
		"PUT drain/NAME     take an origin out of rotation\n"+
		"DELETE drain/NAME  put it back in rotation\n")
}

func (b *Balancer) serveDrain(w http.ResponseWriter, r *http.Request) {
	name, on := r.PathValue("name"), r.Method == http.MethodPut
	if drain, _ := b.FindSharedDrain(name); drain != "" && !on {
		http.Error(w, "the origin is drained at every edge; use weir origins -resume "+drain+" -everywhere",
			http.StatusConflict)
		return
	}
	n := b.table.drain(name, on, time.Now())
	if n == 0 {
		http.Error(w, "no origin has this name; weir origins lists them", http.StatusNotFound)
		return
	}
	b.log.Info("origin drain changed through the admin API", zap.String("origin", name), zap.Bool("draining", on))
	writeJSON(w, struct {
		Origins int    `json:"origins"`
		Note    string `json:"note,omitempty"`
	}{n, b.table.localDrainNote()})
}

// localDrainNote returns the warning for a local drain in a cluster, or "".
func (t *originTable) localDrainNote() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.discoveryDeadline.IsZero() { // only an edge in a cluster expects discovery
		return ""
	}
	return "at this edge only; use -everywhere for the whole cluster"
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

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v) //nolint:errcheck // the client has disconnected
}
