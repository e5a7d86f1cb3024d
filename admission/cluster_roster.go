package admission

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"weir/proxy"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/roster"
)

// An HTTP viewer has a slot at every edge that it touches. Only the slot of the edge that holds its claim in the roster
// counts; the others are guests. A guest takes the claim over when that is older than Options.SessionTimeout divided by
// takeoversPerWindow, and so well before the holder would give up a viewer that it no longer sees.
const takeoversPerWindow = 3

// joinRoster connects the gate to the other edges.
func (g *Gate) joinRoster(r *roster.Roster) {
	g.roster, g.slots.onChange = r, g.announceRoom
	g.streams.OnLink = func(l manifest.Link) { r.AnnounceFolder(roster.Folder(l)) }
	g.redirects.recent, _ = lru.New[roster.ID, sentRedirect](maxRemembered) // fails only for size 0
	if g.o.Cluster == "sum" {
		g.slots.roster = r
	}
	r.SetAdmission(rosterAdmission{g.slots})
}

// rosterID returns the ID of an HTTP viewer, which is the same at all edges.
func (k httpSlotKey) rosterID() roster.ID {
	rest := hashName(fmt.Sprintf("%s %q %q %d", k.addr, k.subject, k.stream, k.query))
	return roster.ID(hashName(k.addr.String())<<32 | rest>>32)
}

// groupOf returns the roster's group for a stream (countByStream) or a user (countBySubject).
func groupOf(kind byte, name string) roster.Group {
	if name == "" {
		return 0
	}
	return roster.Group(hashName(name) + uint64(kind))
}

// isInRoster reports whether an HTTP viewer counts at any edge of the cluster.
func (st *viewerSlotTable) isInRoster(k httpSlotKey) bool {
	return st.roster != nil && k != (httpSlotKey{}) && st.roster.Has(k.rosterID())
}

// isClientInRoster reports whether a client is an HTTP viewer at any edge of the cluster.
func (st *viewerSlotTable) isClientInRoster(client netip.Addr) bool {
	return st.roster != nil && st.roster.HasClient(httpSlotKey{addr: client}.rosterID())
}

// clusterCount returns the cluster's viewers of a stream or a user. st.mu must be held.
func (st *viewerSlotTable) clusterCount(kind byte, name string) int {
	if st.roster != nil {
		return st.remote.count(kind, name) + st.roster.Count(groupOf(kind, name))
	}
	return st.remote.count(kind, name) + st.currentCount(viewerCount{kind: kind, name: name})
}

// clusterViewers returns the cluster's viewers. st.mu must be held.
func (st *viewerSlotTable) clusterViewers() int {
	if st.roster != nil {
		return st.remote.viewers + st.roster.Len()
	}
	return st.remote.viewers + st.counted
}

// enroll gives a new slot its identity in the roster. st.mu must be held.
func (st *viewerSlotTable) enroll(p *viewerSlot) {
	p.enrolled = roster.Viewer{
		Stream: groupOf(countByStream, p.stream), User: groupOf(countBySubject, p.countedSubject()),
	}
	if p.key == (httpSlotKey{}) {
		p.enrolled.ID, p.enrolled.IsSession = roster.ID(rand.Uint64()), true
		return
	}
	p.enrolled.ID = p.key.rosterID()
	p.hasMoved = st.roster.Has(p.enrolled.ID)
	st.byRosterID[p.enrolled.ID] = p
}

// claim counts a slot at this edge, unless another edge has a recent claim to it. st.mu must be held.
func (st *viewerSlotTable) claim(p *viewerSlot) {
	if !p.isCounted {
		st.setCounted(p, st.roster == nil || st.roster.Claim(p.enrolled, st.o.SessionTimeout/takeoversPerWindow))
	}
}

// awaitClaim reports whether another edge announces v within the usual delay. A player's second request can overtake
// the claim of the edge that has served its first.
func (g *Gate) awaitClaim(ctx context.Context, v *proxy.Viewer) bool {
	if g.slots.roster == nil || v.Protocol != "http" {
		return false
	}
	deadline := time.Now().Add(g.roster.MaxDelay())
	for delay := time.Millisecond; !g.slots.isInRoster(g.identify(v).key); delay *= 2 {
		left := time.Until(deadline)
		if left <= 0 || !proxy.Sleep(ctx, min(delay, left)) {
			return false
		}
	}
	return true
}

// A rosterAdmission implements roster.Admission.
type rosterAdmission struct{ slots *viewerSlotTable }

func (a rosterAdmission) ClaimLost(id roster.ID) {
	a.slots.mu.Lock()
	defer a.slots.mu.Unlock()
	if p := a.slots.byRosterID[id]; p != nil {
		a.slots.setCounted(p, false) // the next request corrects this if the slot has a newer claim
	}
}

func (a rosterAdmission) SessionTimeout() time.Duration {
	a.slots.mu.Lock()
	defer a.slots.mu.Unlock()
	return a.slots.o.SessionTimeout
}

func (a rosterAdmission) Folders() (all []roster.Folder) {
	for _, l := range a.slots.index.Links() {
		all = append(all, roster.Folder(l))
	}
	return all
}

func (a rosterAdmission) AddFolders(all []roster.Folder) {
	for _, f := range all {
		if a.slots.index.AddLink(manifest.Link(f)) {
			a.slots.removeDuplicates(f)
		}
	}
}

// removeDuplicates frees the slots that have taken a folder for a stream of its own. Their viewers' next requests count
// toward the whole stream.
func (st *viewerSlotTable) removeDuplicates(f roster.Folder) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.streams[f.Path] == nil {
		return
	}
	for _, p := range st.http {
		if p.stream == f.Path && (p.playlist || p.open == 0) {
			st.remove(p)
		}
	}
}
