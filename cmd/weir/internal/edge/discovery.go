package edge

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/passthrough"
	"weir/proxy/cluster"
	"weir/proxy/inherit"
)

// discovery tells the balancer which origins the cluster knows of: a goroutine of its
// own, since gossip may not wait.
type originDiscovery struct {
	cluster  *cluster.Cluster
	balancer *passthrough.Balancer
	changed  chan struct{} // of one

	inherited      []passthrough.DiscoveredOrigin // what the process before this one had found
	inheritedUntil time.Time                      // until then gossip may not have told of those

	mu      sync.Mutex
	origins []passthrough.DiscoveredOrigin
}

// hopeFor is how long gossip may take to tell a process of what the one before knew.
const inheritedOriginTTL = 30 * time.Second

// inherit takes over what the process before this one has found. It is called before Run.
func (d *originDiscovery) inherit(inherited *inherit.State) error {
	var l upgradeState
	if err := inherited.DecodeNote(&l); err != nil || len(l.Found) == 0 {
		return err
	}
	d.inherited, d.inheritedUntil = l.Found, time.Now().Add(inheritedOriginTTL)
	d.refresh()
	return nil
}

// known is what was found last.
func (d *originDiscovery) snapshot() []passthrough.DiscoveredOrigin {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.origins
}

// discoverEvery is how often reports are looked at. Nodes that come, go or drain are
// told at once.
const discoveryInterval = time.Second

func newOriginDiscovery(c *cluster.Cluster, to *passthrough.Balancer) *originDiscovery {
	d := &originDiscovery{cluster: c, balancer: to, changed: make(chan struct{}, 1)}
	c.OnChange(func() {
		select {
		case d.changed <- struct{}{}:
		default:
		}
	})
	return d
}

// Run implements proxy.Part.
func (d *originDiscovery) Run(ctx context.Context) error {
	tick := time.NewTicker(discoveryInterval)
	defer tick.Stop()
	for {
		d.refresh()
		select {
		case <-ctx.Done():
			return nil
		case <-d.changed:
		case <-tick.C:
		}
	}
}

// look asks gossip, and tells the balancer.
func (d *originDiscovery) refresh() {
	reports := map[string]*passthrough.Report{}
	for node, b := range d.cluster.Told(passthrough.ReportTopic) {
		if r, err := passthrough.ParseReport(b); err == nil {
			reports[node] = &r
		}
	}
	nodes := d.cluster.Nodes()
	found := discoveredOrigins(nodes, reports)
	if time.Now().Before(d.inheritedUntil) {
		for _, f := range d.inherited {
			if !slices.ContainsFunc(nodes, func(n cluster.Node) bool { return n.Name == f.Node }) {
				found = append(found, f)
			}
		}
	}
	d.balancer.Discover(found)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.origins = found
}

// findings are the services of origins that have an agent. One that is gone without a
// word need not mean anything, but what an operator has said of the origin counts on.
func discoveredOrigins(nodes []cluster.Node, reports map[string]*passthrough.Report) (all []passthrough.DiscoveredOrigin) {
	for _, n := range nodes {
		if n.Role != cluster.Origin {
			continue
		}
		r := reports[n.Name]
		for i, s := range n.Services {
			addr, _ := n.Addr(s.Proto)
			f := passthrough.DiscoveredOrigin{Node: n.Name, URL: s.Proto + "://" + addr, Paths: n.Paths, Weight: n.Weight, Capacity: n.Capacity, Gone: n.Bye}
			f.Draining = n.State == cluster.Draining || r != nil && r.Draining
			if f.Silent = n.State == cluster.Left && !n.Bye; !f.Silent && r != nil {
				f.Report, f.Unwell = r, r.Well&(1<<i) == 0
			}
			all = append(all, f)
		}
	}
	return all
}

// Status implements proxy.Part: what was found is in the status of the origins.
func (d *originDiscovery) Status() any {
	d.mu.Lock()
	defer d.mu.Unlock()
	return struct {
		Found int `json:"found"`
	}{len(d.origins)}
}

// Ready implements proxy.Part.
func (d *originDiscovery) Ready() error { return nil }
