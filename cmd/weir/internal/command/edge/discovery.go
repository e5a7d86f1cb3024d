package edge

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/passthrough/health"
	"weir/passthrough/origin"
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/monitor/alert"
	"weir/proxy/server/cluster"
)

// originDiscovery passes the origins that agents announce by gossip to the balancer. It has its own goroutine, because
// gossip callbacks must not block.
type originDiscovery struct {
	cluster  *cluster.Cluster
	balancer *origin.Balancer
	log      *zap.Logger
	changed  chan struct{} // capacity 1
	hasRelay bool          // -mode includes passthrough

	inherited      []report.DiscoveredOrigin // the origins that the old process knew at an upgrade
	inheritedUntil time.Time                 // when gossip alone starts to count

	mu       sync.Mutex
	origins  []report.DiscoveredOrigin
	hasFound bool // there has been an origin
}

// inheritedOriginTTL is how long the new process of a binary upgrade uses the origins that the old process discovered,
// unless gossip confirms them.
const inheritedOriginTTL = 30 * time.Second

// inherit adopts the origins that the old process had discovered before a binary upgrade. Call it before Run.
func (d *originDiscovery) inherit(found []report.DiscoveredOrigin) {
	if len(found) > 0 {
		d.inherited, d.inheritedUntil = found, time.Now().Add(inheritedOriginTTL)
		d.refresh()
	}
}

// snapshot returns the origins that were most recently read from gossip.
func (d *originDiscovery) snapshot() []report.DiscoveredOrigin {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.origins
}

// discoveryInterval is how often agents' reports are polled. Joins, leaves and drains take effect at once.
const discoveryInterval = time.Second

func newOriginDiscovery(c *cluster.Cluster, to *origin.Balancer, log *zap.Logger) *originDiscovery {
	d := &originDiscovery{cluster: c, balancer: to, log: log, changed: make(chan struct{}, 1)}
	c.OnChange(func() { proxy.Notify(d.changed) })
	to.AskAgentsWith(d.askAgent)
	return d
}

// askAgent sends a control request to an agent, and returns the status code.
func (d *originDiscovery) askAgent(ctx context.Context, node, method, path string) (int, error) {
	responses := d.cluster.Control(ctx, map[string]cluster.ControlRequest{node: {Method: method, Target: path}})
	if len(responses) == 0 {
		return 0, errors.New("not a node of the cluster")
	}
	return responses[0].Code, responses[0].Err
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

// refresh reads the origins from gossip and passes them to the balancer. A panic loses only this update.
func (d *originDiscovery) refresh() {
	defer proxy.Recover(d.log, proxy.ScopeCluster, nil)
	reports := map[string]*report.Report{}
	for node, b := range d.cluster.Told(report.Topic) {
		if r, err := report.Parse(b); err == nil {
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
	keepDrains(found, d.snapshot())
	d.balancer.Discover(found)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.origins = found
	d.hasFound = d.hasFound || len(found) > 0
}

// keepDrains keeps each origin drained whose agent was draining when it stopped reporting. That report expires.
func keepDrains(found, before []report.DiscoveredOrigin) {
	wasDraining := map[string]bool{}
	for _, f := range before {
		wasDraining[f.Node] = f.Draining
	}
	for i, f := range found {
		if f.Report == nil && wasDraining[f.Node] {
			found[i].Draining = true
		}
	}
}

// discoveredOrigins returns one entry per service of each origin that has an agent. If an agent disappears without
// leaving, its health report is dropped, because the origin may be fine. A drain that an operator ordered still
// applies.
func discoveredOrigins(
	nodes []cluster.Node, reports map[string]*report.Report,
) (all []report.DiscoveredOrigin) {
	for _, n := range nodes {
		if n.Role != cluster.Origin {
			continue
		}
		r := reports[n.Name]
		for i, s := range n.Services {
			addr, _ := n.Addr(s.Proto)
			f := report.DiscoveredOrigin{
				Node: n.Name, URL: s.Proto + "://" + addr, Paths: n.Paths, Weight: n.Weight,
				Capacity: n.Capacity, Gone: n.Bye,
			}
			f.Draining = n.State == cluster.Draining || r != nil && r.Draining
			if f.Silent = n.State == cluster.Left && !n.Bye; !f.Silent && r != nil {
				f.Report, f.Unwell = r, r.Well&(1<<i) == 0
			}
			all = append(all, f)
		}
	}
	return all
}

// Status implements proxy.Part. It only counts the origins; the balancer's status lists them.
func (d *originDiscovery) Status() any {
	return struct {
		Found int `json:"found"`
	}{len(d.snapshot())}
}

// Ready implements proxy.Part. An edge that knows no origin yet is not ready, and one whose last origin has left still
// serves its cache. If it has the pass-through mode, that fails in both cases, so that /readyz?exclude=passthrough
// ignores the origins altogether.
func (d *originDiscovery) Ready() error {
	switch {
	case d.hasLostAll():
		return proxy.DegradedError("all discovered origins have left, and no origin remains; start their agents")
	case !d.hasRelay && d.isAwaitingFirst():
		return errors.New("no origin has been discovered")
	}
	return nil
}

// isAwaitingFirst reports whether the edge has nothing to serve until an agent announces its first origin. d is nil
// without a cluster.
func (d *originDiscovery) isAwaitingFirst() bool {
	if d == nil || !d.balancer.IsAwaitingDiscovery() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.hasFound
}

// hasLostAll reports whether agents have announced origins, and no origin server remains.
func (d *originDiscovery) hasLostAll() bool {
	d.mu.Lock()
	haveLeft := d.hasFound && len(d.origins) == 0
	d.mu.Unlock()
	return haveLeft && (d.balancer.IsAwaitingDiscovery() || len(d.balancer.Servers()) == 0)
}

// agentLostDelay is how long an agent's notice that it leaves may arrive after gossip has found it gone.
const agentLostDelay = 3 * time.Second

func (d *originDiscovery) alerts() []alert.Alert {
	return lostAgentAlerts(d.cluster.Nodes(), d.balancer.Servers, time.Now())
}

// lostAgentAlerts reports the agents that have disappeared while their origins still get viewers. Gossip does not pass
// a dead node on, so an edge that restarts does not learn of those origins. An origin that is down has its own alert.
func lostAgentAlerts(nodes []cluster.Node, servers func() []origin.OriginStatus, now time.Time) (all []alert.Alert) {
	servers = sync.OnceValue(servers)
	for _, n := range nodes {
		isLost := n.State == cluster.Left && !n.Bye && now.Sub(n.Since) >= agentLostDelay
		isInRotation := func(o origin.OriginStatus) bool {
			return o.Agent == n.Name && o.Word == "silent" && o.State != health.Down
		}
		if n.Role != cluster.Origin || !isLost {
			continue
		}
		if i := slices.IndexFunc(servers(), isInRotation); i >= 0 {
			all = append(all, alert.Alert{
				Kind: alert.AgentLost, Subject: n.Name, Origin: servers()[i].Name, Since: n.Since,
				Message: "agent " + n.Name + " has crashed or is unreachable; start it before an edge restarts and " +
					"forgets its origin",
			})
		}
	}
	return all
}
