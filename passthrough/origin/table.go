package origin

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/passthrough/internal/catalog"
	"weir/proxy/config/pathrule"
	"weir/proxy/policy/search"
)

// An originTable maps paths to pools of origins. Each configuration entry belongs to the pools of its path prefixes and
// has one origin per resolved address.
type originTable struct {
	catalog *catalog.Catalog
	opts    *Options
	index   *search.Index // which origins have which streams

	folders atomic.Pointer[pathrule.Table[folderSet]] // by the prefix of each HTTP pool; nil without folders

	mu      sync.Mutex
	configs []*catalog.Entry // -origin entries in order, then sources, then discovered origins
	pools   []*pool
	sources map[string]*pool                 // keyed by path
	origins map[*catalog.Entry][]*origin     // has an entry for every element of configs
	lookups map[*catalog.Entry]chan struct{} // of the entries whose hostname is monitored; see requestLookup
	byName  map[string]*origin               // built on demand by named; nil after any change
	changes map[*catalog.Entry]bool          // entries whose monitor has yet to start (true) or stop (false)

	byProtocol map[protocol]*pathrule.Table[*pool] // the elements of pools, by prefix

	retired           []*origin       // removed from the configuration or from DNS, but still serving sessions
	discoveryDeadline time.Time       // end of the startup grace period; see ExpectDiscovery
	hasDiscovered     bool            // an agent has added an origin at some time
	probing           bool            // probes are running, so a down origin can recover
	pendingDrains     map[string]bool // of RestoreDrains: addresses of hostnames that are not resolved yet
	sharedDrains      map[string]bool // by name
}

// addSource adds one URL of a source to its pool. The URLs must be added in order of preference.
func (t *originTable) addSource(s *catalog.Entry) {
	p := t.sources[s.Source]
	if p == nil {
		p = &pool{path: s.Source, source: true}
		t.sources[s.Source] = p
	}
	p.configs = append(p.configs, s)
	p.refill(t.origins)
}

// isEmpty reports whether there is no origin or source of any kind. Folders do not count at an edge that has had
// discovered origins, since those leave the table when they are down.
func (t *originTable) isEmpty() bool {
	counts := func(e *catalog.Entry) bool { return !e.IsFolder() || !t.hasDiscovered }
	return !slices.ContainsFunc(t.configs, counts) && t.catalog.IsEmpty()
}

// allLocked returns the origins of all entries, in order. t.mu must be held.
func (t *originTable) allLocked() (all []*origin) {
	for _, s := range t.configs {
		all = append(all, t.origins[s]...)
	}
	return all
}

// lookup returns the first origin with the given name, or nil.
func (t *originTable) lookup(name string) *origin {
	if t.byName == nil {
		t.byName = map[string]*origin{}
		for _, o := range slices.Backward(t.allLocked()) {
			t.byName[o.name] = o
		}
	}
	return t.byName[name]
}

// pool returns the pool for path: that of a source with exactly this path, or else the one with the longest prefix that
// ends at a segment boundary.
func (t *originTable) pool(proto protocol, path string) *pool {
	if proto.includesSources() && t.catalog.Has(path) {
		return t.sources[path]
	}
	p, _ := t.poolsOf(proto).Lookup(cmp.Or(path, "/")) // a URL may have no path
	if p != nil && proto == anyLive && !p.isMixed {    // pulls share the rotation and budgets of other sessions
		p, _ = t.poolsOf(protocolOf(p.configs[0])).Get(pathrule.Prefix(p.path))
	}
	return p
}

func (t *originTable) poolsOf(proto protocol) *pathrule.Table[*pool] {
	if t.byProtocol[proto] == nil {
		t.byProtocol[proto] = &pathrule.Table[*pool]{}
	}
	return t.byProtocol[proto]
}

// add adds an entry to the pools of its path prefixes.
func (t *originTable) add(s *catalog.Entry) {
	t.addTo(protocolOf(s), s)
	if !s.IsHTTP() {
		t.addTo(anyLive, s)
	}
}

func (t *originTable) addTo(proto protocol, s *catalog.Entry) {
	for _, path := range s.Paths {
		p, ok := t.poolsOf(proto).Get(pathrule.Prefix(path))
		if !ok {
			p = newPool(proto, path)
			t.addPool(p)
		}
		p.configs = append(p.configs, s)
	}
}

func (t *originTable) addPool(p *pool) {
	t.pools = append(t.pools, p)
	t.poolsOf(p.protocol).Set(pathrule.Prefix(p.path), p)
}

// replace sets the origins of a configuration entry and updates its pools.
func (t *originTable) replace(s *catalog.Entry, origins []*origin) {
	if _, ok := t.origins[s]; !ok {
		return // removed while its hostname was being resolved
	}
	inheritDrain(t.origins[s], origins)
	t.origins[s], t.byName = origins, nil
	t.applySharedDrains(origins)
	for _, p := range t.pools {
		if slices.Contains(p.configs, s) {
			p.refill(t.origins)
		}
	}
	if s.Source != "" {
		t.sources[s.Source].refill(t.origins)
	}
}

// remove deletes an entry and any pools that become empty, and closes its idle connections.
func (t *originTable) remove(s *catalog.Entry) {
	t.mu.Lock()
	gone := t.origins[s]
	t.configs = slices.DeleteFunc(t.configs, func(x *catalog.Entry) bool { return x == s })
	delete(t.origins, s)
	t.changes[s] = false
	t.byName = nil
	t.prune()
	t.mu.Unlock()
	for _, o := range gone {
		o.closeIdle()
	}
}

// prune drops the removed entries from the pools, refills those, and deletes the empty ones.
func (t *originTable) prune() {
	old := t.pools
	t.pools = nil
	clear(t.byProtocol)
	for _, p := range old {
		p.configs = slices.DeleteFunc(p.configs, func(s *catalog.Entry) bool { return t.origins[s] == nil })
		p.refill(t.origins)
		if len(p.configs) > 0 {
			t.addPool(p)
		}
	}
	t.indexFolders()
}

// regroup updates the pools after a reload: it adds new entries and drops removed ones.
func (t *originTable) regroup(successors map[*catalog.Entry][]*origin) {
	t.sources = map[string]*pool{}
	for _, s := range t.configs {
		switch {
		case s.Source != "":
			t.addSource(s)
		case successors[s] != nil:
			t.add(s)
		}
	}
	t.prune()
}
