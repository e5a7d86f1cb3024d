package origin

import "slices"

// A directory says which origins there are for a path. Each site stands in the pools of its paths,
// and has the origins that its name stands for. The balancer's lock guards it.
type directory struct {
	sites   []*site // in the order they were given, sources last, and then those that were discovered
	pools   []*pool
	sources map[string]*pool    // by path
	origins map[*site][]*origin // has an entry for every element of sites
	byName  map[string]*origin  // built on demand by named; nil after any change
}

// newDirectory returns one whose sites have no origins yet.
func newDirectory(origins, sources []*site) directory {
	d := directory{sites: slices.Concat(origins, sources), sources: map[string]*pool{}, origins: map[*site][]*origin{}}
	for _, s := range d.sites {
		d.origins[s] = nil
	}
	for _, s := range origins {
		d.add(s)
	}
	for _, s := range sources {
		d.sources[s.source] = newSourcePool(s)
	}
	return d
}

func newSourcePool(s *site) *pool {
	return &pool{path: s.source, source: true, sites: []*site{s}, turns: turns{}}
}

// all returns the origins of all sites, in their order.
func (d *directory) all() (all []*origin) {
	for _, s := range d.sites {
		all = append(all, d.origins[s]...)
	}
	return all
}

// named returns the first origin with the given name, or nil.
func (d *directory) named(name string) *origin {
	if d.byName == nil {
		d.byName = map[string]*origin{}
		for _, o := range slices.Backward(d.all()) {
			d.byName[o.name] = o
		}
	}
	return d.byName[name]
}

// pool returns the pool of a path: that of a source, or the one with the longest
// prefix that ends where a segment does.
func (d *directory) pool(web bool, path string) *pool {
	if p := d.sources[path]; p != nil && !web {
		return p
	}
	var best *pool
	for _, p := range d.pools {
		if p.web == web && within(path, p.path) && (best == nil || len(p.path) > len(best.path)) {
			best = p
		}
	}
	return best
}

// add puts a site in the pools of its paths.
func (d *directory) add(s *site) {
	for _, path := range s.paths {
		i := slices.IndexFunc(d.pools, func(p *pool) bool { return p.web == s.web() && p.path == path })
		if i < 0 {
			i = len(d.pools)
			d.pools = append(d.pools, &pool{web: s.web(), path: path, turns: turns{}})
		}
		d.pools[i].sites = append(d.pools[i].sites, s)
	}
}

// replace sets the origins of a site, and what its pools have of it.
func (d *directory) replace(s *site, origins []*origin) {
	if _, ok := d.origins[s]; !ok {
		return // it has gone while its name was looked up
	}
	d.origins[s], d.byName = origins, nil
	for _, p := range d.pools {
		if slices.Contains(p.sites, s) {
			p.refill(d.origins)
		}
	}
	if s.source != "" {
		d.sources[s.source].refill(d.origins)
	}
}

// remove takes out a site, and pools that have no other.
func (d *directory) remove(s *site) {
	d.sites = slices.DeleteFunc(d.sites, func(x *site) bool { return x == s })
	delete(d.origins, s)
	d.byName = nil
	for _, p := range d.pools {
		if slices.Contains(p.sites, s) {
			p.sites = slices.DeleteFunc(slices.Clone(p.sites), func(x *site) bool { return x == s })
			p.refill(d.origins)
		}
	}
	d.prune()
}

func (d *directory) prune() {
	d.pools = slices.DeleteFunc(d.pools, func(p *pool) bool { return len(p.sites) == 0 })
}

// regroup puts sites that are new into their pools, and takes out those that are gone.
func (d *directory) regroup(sites []*site, stays map[*site]bool, heirs map[*site][]*origin) {
	for _, p := range d.pools {
		p.sites = slices.DeleteFunc(slices.Clone(p.sites), func(s *site) bool { return !s.found && !stays[s] })
	}
	sources := map[string]*pool{}
	for _, s := range sites {
		switch {
		case s.source == "" && heirs[s] != nil:
			d.add(s)
		case s.source != "" && heirs[s] == nil:
			sources[s.source] = d.sources[s.source]
		case s.source != "":
			sources[s.source] = newSourcePool(s)
			sources[s.source].refill(d.origins)
		}
	}
	d.sources, d.byName = sources, nil
	d.prune()
	for _, p := range d.pools {
		p.refill(d.origins)
	}
}
