// Package roster gives every edge of a cluster the list of all its viewers, so that admission control can count a
// viewer once, and recognize it at any edge, without a request to a peer.
//
// One edge holds the claim to a viewer, and only that edge counts it as its own. Another edge that serves the viewer
// takes the claim over once it has reached a certain age. Each edge subscribes to every other edge, and gets that
// edge's claims and then their changes. The claims of an edge that stops or falls silent remain as orphans for as long
// as an idle viewer keeps its slot. The same connection carries an edge's room for redirected viewers, its clock, and
// digests of its settings.
package roster

import (
	"crypto/rand"
	"sync"
	"time"

	"go.uber.org/zap"
)

// maxViewers bounds the viewers that a Roster accepts from other edges. They take about 200 MB.
const maxViewers = 1 << 20

// Config holds the dependencies of a [Roster].
type Config struct {
	Name     string // of this edge
	Network  Network
	Modes    []string
	Settings func() Settings
	Log      *zap.Logger

	// TakesPathTokens reports whether viewers may be sent to this edge with a token in the path. It may be nil.
	TakesPathTokens func() bool
}

// Admission is this edge's admission control. A Roster calls it without holding its own mutex.
type Admission interface {
	// ClaimLost reports that another edge has taken over a viewer.
	ClaimLost(ID)
	// SessionTimeout returns how long an idle HTTP viewer keeps its slot.
	SessionTimeout() time.Duration
	// Folders returns the folders that are known to belong to streams, and AddFolders adds those of another edge.
	Folders() []Folder
	AddFolders([]Folder)
}

// A Folder of an HTTP origin is part of a stream, according to a playlist. Edges share this, because a viewer's
// identity includes its stream, and only one edge sees its request for the multivariant playlist.
type Folder struct{ Path, Stream string }

// An ID identifies a viewer. For an HTTP viewer, the upper half is a hash of its address.
type ID uint64

func (id ID) client() Group { return Group(id >> 32) }

// A Group is the hash of a stream, a user or an address, whose viewers are counted. 0 is none.
type Group uint64

// A Viewer is what all edges know about a viewer.
type Viewer struct {
	ID           ID
	Stream, User Group
	IsSession    bool // it ends with its connection, and so cannot move to another edge
}

// An entry is a viewer that counts in the cluster.
type entry struct {
	Viewer
	holders int       // edges with a claim: several during a takeover, and none for an orphan
	version uint32    // of the latest claim
	changed time.Time // of the latest claim, or since when it is an orphan
}

// A claimSet holds the versions of one edge's claims.
type claimSet map[ID]uint32

// A Roster is one edge's copy of the list. It is a proxy.Part, and safe for concurrent use.
type Roster struct {
	cfg       Config
	admission Admission
	urls      URLs

	mu          sync.Mutex
	viewers     map[ID]*entry
	orphans     map[ID]*entry
	groups      map[Group]int
	own         claimSet
	profile     *profile // replaced, never modified
	room        int
	isLeaving   bool
	peers       map[string]*peer // the edges that this one gets updates from, by name
	subscribers map[*subscriber]bool
}

// New returns an empty Roster.
func New(cfg Config) *Roster {
	return &Roster{
		cfg: cfg, viewers: map[ID]*entry{}, orphans: map[ID]*entry{}, groups: map[Group]int{}, own: claimSet{},
		profile: &profile{Modes: cfg.Modes, Secret: rand.Text(), AcceptsStreamTokens: true},
		peers:   map[string]*peer{}, subscribers: map[*subscriber]bool{},
	}
}

// SetAdmission must be called before Run.
func (r *Roster) SetAdmission(a Admission) { r.admission = a }

// Has reports whether a viewer counts at any edge.
func (r *Roster) Has(id ID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.viewers[id] != nil
}

// HasClient reports whether any HTTP viewer has the same address as id.
func (r *Roster) HasClient(id ID) bool { return r.CountClient(id) > 0 }

// CountClient returns the number of HTTP viewers that have the client of id.
func (r *Roster) CountClient(id ID) int { return r.Count(id.client()) }

// Count returns the cluster's viewers in a group.
func (r *Roster) Count(g Group) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.groups[g]
}

// Len returns the cluster's viewers.
func (r *Roster) Len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.viewers)
}

// Claim makes this edge count v, unless another edge has a claim that is younger than minAge. It reports whether this
// edge holds the claim.
func (r *Roster) Claim(v Viewer, minAge time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.own[v.ID] > 0 {
		return true
	}
	e := r.entryOf(v)
	if e.holders > 0 && time.Since(e.changed) < minAge {
		return false
	}
	r.publish(change{Viewer: v, Version: e.version + 1})
	return true
}

// Release gives up this edge's claim, if it has one. Unless the viewer has left, it stays as an orphan.
func (r *Roster) Release(id ID, hasLeft bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.own[id] > 0 {
		r.publish(change{Viewer: Viewer{ID: id}, HasLeft: hasLeft})
	}
}

// A change is a claim, or with version 0 its release, which has only the viewer's ID.
type change struct {
	Viewer
	Version uint32
	HasLeft bool
}

// publish applies a change of this edge, and queues it for the others. r.mu must be held.
func (r *Roster) publish(c change) {
	r.apply(r.own, c)
	for s := range r.subscribers {
		if s.reserve(changeSize) {
			s.next.Changes = append(s.next.Changes, c)
		}
	}
}

// apply changes the claims of one edge. A viewer counts while any edge has a claim, so the order in which the changes
// of different edges arrive does not matter. r.mu must be held.
func (r *Roster) apply(claims claimSet, c change) {
	isHeld := claims[c.ID] > 0
	switch {
	case c.Version > 0 && !isHeld:
		e := r.entryOf(c.Viewer)
		e.holders++
		e.version, e.changed = max(e.version, c.Version), time.Now()
		claims[c.ID] = c.Version
		delete(r.orphans, c.ID)
	case c.Version == 0 && isHeld:
		delete(claims, c.ID)
		r.dropHolder(r.viewers[c.ID], c.HasLeft)
	}
}

func (r *Roster) dropHolder(e *entry, hasLeft bool) {
	e.holders--
	switch {
	case e.holders > 0:
	case hasLeft || e.IsSession:
		r.remove(e)
	default:
		e.changed, r.orphans[e.ID] = time.Now(), e
	}
}

// applyRemote applies the change of a peer, and reports whether it has displaced a claim of this edge. Concurrent
// claims have the same version. The ID then decides, so that no edge wins them all. r.mu must be held.
func (r *Roster) applyRemote(p *peer, c change) (isLost bool) {
	if len(r.viewers) >= maxViewers && r.viewers[c.ID] == nil {
		return false
	}
	r.apply(p.claims, c)
	own := r.own[c.ID]
	winsTie := c.Version == own && (r.cfg.Name < p.name) == (c.ID%2 == 0)
	if own == 0 || own > c.Version || winsTie {
		return false
	}
	r.publish(change{Viewer: Viewer{ID: c.ID}})
	return true
}

// entryOf returns the entry of v, which it adds if there is none. r.mu must be held.
func (r *Roster) entryOf(v Viewer) *entry {
	if r.viewers[v.ID] == nil {
		r.viewers[v.ID] = &entry{Viewer: v}
		r.countInGroups(v, 1)
	}
	return r.viewers[v.ID]
}

func (r *Roster) remove(e *entry) {
	delete(r.viewers, e.ID)
	delete(r.orphans, e.ID)
	r.countInGroups(e.Viewer, -1)
}

func (r *Roster) countInGroups(v Viewer, n int) {
	for _, g := range [...]Group{v.Stream, v.User, v.ID.client()} {
		r.groups[g] += n
		if g == 0 || r.groups[g] == 0 {
			delete(r.groups, g)
		}
	}
}

// An orphan is an HTTP viewer to which no edge has a claim. The next edge that serves it claims it.
type orphan struct {
	Viewer
	Age time.Duration
}

// asOrphans converts the HTTP viewers among entries.
func asOrphans(entries map[ID]*entry) (all []orphan) {
	for _, e := range entries {
		switch {
		case e.holders == 0:
			all = append(all, orphan{e.Viewer, time.Since(e.changed)})
		case !e.IsSession:
			all = append(all, orphan{Viewer: e.Viewer})
		}
	}
	return all
}

// addOrphans adds those viewers that are unknown. r.mu must be held.
func (r *Roster) addOrphans(all []orphan) {
	for _, o := range all {
		if len(r.viewers) < maxViewers && r.viewers[o.ID] == nil {
			e := r.entryOf(o.Viewer)
			e.changed, r.orphans[o.ID] = time.Now().Add(-o.Age), e
		}
	}
}

func (r *Roster) expireOrphans(ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range r.orphans {
		if time.Since(e.changed) >= ttl {
			r.remove(e)
		}
	}
}

// A Snapshot lets the new process of an upgrade recognize viewers before it has joined the cluster. Its JSON form is
// shared with other releases.
type Snapshot struct {
	Viewers []orphan
	Folders []Folder
}

// Snapshot returns the cluster's HTTP viewers.
func (r *Roster) Snapshot() Snapshot {
	folders := r.admission.Folders()
	r.mu.Lock()
	defer r.mu.Unlock()
	return Snapshot{asOrphans(r.viewers), folders}
}

// Restore adds the Snapshot of the previous process.
func (r *Roster) Restore(s Snapshot) {
	r.admission.AddFolders(s.Folders)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addOrphans(s.Viewers)
}

// Ready implements proxy.Part. An edge serves viewers whether or not it reaches the others.
func (r *Roster) Ready() error { return nil }

// Status implements proxy.Part.
func (r *Roster) Status() any {
	r.mu.Lock()
	defer r.mu.Unlock()
	return struct {
		Viewers int `json:"viewers"` // of the cluster, with publishers
		Own     int `json:"own"`
		Orphans int `json:"orphans"`
		Peers   int `json:"peers"`
	}{len(r.viewers), len(r.own), len(r.orphans), len(r.peers)}
}
