// Package cluster provides cluster membership and messaging by gossip (hashicorp/memberlist). It implements
// [proxy.Peers], assigns each stream and cached object to an owning edge ([Cluster.Owner]), and routes pulls and fills
// through that edge ([Upstream]).
//
// Gossip is for discovery and hints. A dead node is detected only after 6 to 25 s, so the media path detects failures
// itself. Messages may be late and expire with their TTL; they cannot serve as locks or counters. A message has at most
// 1,000 bytes, and a node sends at most about 36 KB/s, or 30 datagrams; beyond that, messages are delayed. 20 nodes
// reach this limit: at 300 bytes per second each, messages arrive within a second, and at 1,000 bytes some arrive 8 s
// late.
//
// A node has a name, an ID derived from it, and an epoch, which is its start time. Its [Identity], at most 220 bytes,
// is part of its membership and never changes. Its messages are records, one per topic, with a single writer. The
// record with the higher (epoch, sequence number) wins, is relayed by every node to which it is new, and expires with
// its TTL, unless it is retained ([Cluster.Retain]). All live records are also exchanged on join, and regularly with a
// random node.
//
// A node that has a cluster key is trusted, except for records in this node's name; all others are ignored. The only
// replay protection is that older records are discarded.
//
// Limits: 1,024 nodes, 32 topics per node, 8 MiB of records, and a TTL of 10 minutes. Up to 256 departed nodes are
// remembered, for at most a day. 128 inbound gossip connections share 64 MiB. Excess is rejected and counted. Datagrams
// have at most 1,280 bytes, including headers.
//
// Lock order: memberlist's locks, then Cluster.mu, then a queue's. memberlist calls this package with its locks held,
// so it must never be called with Cluster.mu held. Some of its goroutines outlive Run for the duration of one probe.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/inherit"
)

// Config holds a Cluster's options and dependencies.
type Config struct {
	Options  Options  // Listen must be set
	Identity Identity // New fills in Name, ID and Epoch
	Metrics  prometheus.Registerer
	Estate   *inherit.State // inherited sockets; may be nil
	Log      *zap.Logger
}

// A Cluster is the local node's membership in a gossip cluster. Its methods are safe for concurrent use, also before
// and after Run.
type Cluster struct {
	opt        Options
	tuning     gossipTimings
	log        *zap.Logger
	self       localNode
	transport  *transport
	inherited  *inherit.State
	list       atomic.Pointer[memberlist.Memberlist] // nil before Run
	views      membershipCache
	syncs      inFlightSyncs
	rejections map[rejectReason]*atomic.Uint64
	upstream   *Upstream      // nil if edges do not share pulls and fills
	control    *http.ServeMux // nil without HandleControl
	lacksKeys  bool           // edges are meant to share, but cannot authenticate

	// dial opens a connection to the service of a peer with the given ALPN name.
	dial      func(ctx context.Context, n *Node, protocol string) (net.Conn, error)
	listeners map[string]*peerListener // by ALPN name; not modified after Run starts

	udpFailures udpFailures

	mu          sync.Mutex // guards the fields below, except where their types say otherwise
	members     memberTable
	table       *gossipRecordTable
	broadcaster broadcaster
	keyring     keyring
	seeds       seedJoinState
	conflict    nameConflict
}

var (
	_ proxy.Peers   = (*Cluster)(nil)
	_ proxy.Part    = (*Cluster)(nil)
	_ proxy.Drainer = (*Cluster)(nil)
)

// New loads the keys and binds the sockets, but starts nothing. Its errors name the responsible flag.
func New(cfg Config) (*Cluster, error) { return newCluster(cfg, defaultTuning) }

func newCluster(cfg Config, t gossipTimings) (*Cluster, error) {
	if err := cfg.Options.Validate(); err != nil {
		return nil, err
	}
	if cfg.Options.Off() {
		return nil, errors.New("-cluster.listen: required for a cluster")
	}
	now := time.Now()
	c := &Cluster{
		opt: cfg.Options, tuning: t, log: cfg.Log.Named("cluster"), rejections: map[rejectReason]*atomic.Uint64{},
		views: membershipCache{changed: make(chan struct{}, 1)}, members: memberTable{all: map[string]*member{}},
		listeners: map[string]*peerListener{}, inherited: cfg.Estate,
	}
	for _, reason := range countedReasons {
		c.rejections[reason] = &atomic.Uint64{}
	}
	c.members.alive.Store(1)
	name, err := c.opt.name()
	if err != nil {
		return nil, err
	}
	if c.self, err = newLocalNode(cfg.Identity, name, now); err != nil {
		return nil, err
	}
	c.table = newRecordTable(c.self.ID)
	c.broadcaster = newBroadcaster(c.self.Epoch, func() int { return int(c.members.alive.Load()) })
	if err := c.keyring.load(c.opt.KeyFile, c.opt.Label); err != nil {
		return nil, err
	}
	if err := c.bind(cfg.Estate); err != nil {
		return nil, err
	}
	c.dial = c.dialTLS
	c.OnChange(c.warnOfMissingKeys())
	cfg.Metrics.MustRegister(metricsCollector{c})
	return c, nil
}

func (c *Cluster) bind(inherited *inherit.State) error {
	var advertise netip.AddrPort
	listen, err := c.opt.listen()
	if err == nil {
		advertise, err = c.opt.advertise(listen)
	}
	if err == nil {
		c.transport, err = bind(inherited, listen, advertise)
	}
	if err != nil {
		return err
	}
	c.transport.reject, c.transport.isUnknown, c.transport.isBlocked = c.reject, c.isUnknownAddr, c.tuning.isBlocked
	c.transport.log = c.log
	return nil
}

// SetServices sets the listeners that this node advertises. Call it before Run, and after PeerListeners.
func (c *Cluster) SetServices(services []Service) (err error) {
	c.self.Services = services
	c.listenOnMediaNetwork()
	c.self.meta, err = c.self.encode()
	return err
}

// Address returns the advertised gossip IP address.
func (c *Cluster) Address() netip.Addr { return c.transport.advertise.Addr() }

// Name returns this node's name.
func (c *Cluster) Name() string { return c.self.Name }

// OnChange registers f to be called when the results of Nodes or Owner may have changed. Calls come from a single
// goroutine. OnChange must be called before Run.
func (c *Cluster) OnChange(f func()) { c.views.watchers = append(c.views.watchers, f) }

// Run takes part in the cluster until ctx is done, and then leaves it. Leaving takes one to four seconds if there are
// other nodes.
func (c *Cluster) Run(ctx context.Context) error { return c.RunAfter(ctx, nil) }

// RunAfter is like Run, but only serves other edges until released is closed. The new process of an upgrade waits so
// for the old one to stop gossiping. A nil channel does not delay anything.
func (c *Cluster) RunAfter(ctx context.Context, released <-chan struct{}) error {
	c.transport.startAccepting()
	defer c.serveControl()()
	if released != nil {
		if !proxy.Wait(ctx, released) {
			return c.transport.Shutdown()
		}
	}
	c.transport.wg.Go(c.transport.readPackets)
	list, err := memberlist.Create(c.config())
	if err != nil {
		c.transport.Shutdown() //nolint:errcheck // always returns nil
		return fmt.Errorf("cluster: %w", err)
	}
	c.list.Store(list)
	c.log.Info("started", zap.String("node", c.self.Name), zap.Stringer("address", c.transport.advertise),
		zap.Bool("encrypted", c.keyring.ring != nil))
	timeout := time.AfterFunc(c.tuning.joinTimeout, func() { c.seeds.timedOut.Store(true) })
	defer timeout.Stop()
	var wg sync.WaitGroup
	wg.Go(func() { c.rejoinLoop(ctx, list) })
	wg.Go(func() { c.lostSeedLoop(ctx, list) })
	wg.Go(func() { c.conflictLoop(ctx, list) })
	wg.Go(func() { c.syncLoop(ctx, list) })
	wg.Go(func() { c.antiEntropyLoop(ctx, list) })
	if c.upstream != nil {
		wg.Go(func() { c.upstream.probeLoop(ctx) })
		wg.Go(func() { c.upstream.directory.run(ctx, list) })
	}
	c.maintenanceLoop(ctx)
	c.transport.stopConnecting()
	wg.Wait()
	c.syncs.wait()
	c.leave(list)
	c.log.Info("stopped")
	return nil
}

// maintenanceLoop notifies watchers and runs periodic work until ctx is done.
func (c *Cluster) maintenanceLoop(ctx context.Context) {
	tick := time.NewTicker(c.tuning.tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.views.changed:
			c.notifyWatchers()
		case <-tick.C:
			c.reloadKeysIfChanged()
			c.maintain(time.Now())
		}
	}
}

// maintain drops expired gossip records and members, and logs each newly found node that has the same name as this one.
func (c *Cluster) maintain(now time.Time) {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	for _, at := range c.expire(now) {
		c.log.Error("another node has the same name; give each a unique -cluster.name", zap.Stringer("address", at))
	}
}

// expire drops expired records and members, and republishes this node's records and state when they are due. It returns
// the addresses of newly found nodes that have the same name as this one.
func (c *Cluster) expire(now time.Time) []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.extendRetained(now)
	if c.table.sweep(now) {
		c.views.invalidate()
	}
	c.pruneMembers(now)
	c.republishSettled(now)
	if c.isStateDue(now) {
		c.publishState(now)
	}
	return c.conflict.update(c.conflictingMembers(now))
}

// Drain implements [proxy.Drainer]. It announces that this node accepts no new work.
func (c *Cluster) Drain() { c.setState(stateDraining) }

func (c *Cluster) setState(s nodeLifecycleState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broadcaster.state < s {
		c.broadcaster.state = s
		c.views.invalidate()
		c.publishState(time.Now())
	}
}

// leave announces the departure, waits until all queued messages are sent, and closes the sockets.
func (c *Cluster) leave(list *memberlist.Memberlist) {
	c.setState(stateLeaving)
	if c.upstream != nil {
		c.upstream.http.CloseIdleConnections()
	}
	if c.members.alive.Load() > 1 && !c.opt.IsEmbedded {
		c.flush()
		if err := list.Leave(c.tuning.leaveTimeout); err != nil {
			c.log.Debug("the leave message may not have been delivered", zap.Error(err))
		}
		// Keep responding to nodes that have not received the leave message yet.
		<-time.After(c.tuning.leaveDelay)
	}
	list.Shutdown() //nolint:errcheck // always returns nil
}

// flush waits until the broadcast queues are empty, or until a timeout, because relayed traffic may keep them full.
func (c *Cluster) flush() {
	ctx, cancel := context.WithTimeout(context.Background(), c.tuning.flushTimeout)
	defer cancel()
	for c.broadcaster.queued() > 0 && proxy.Sleep(ctx, c.tuning.gossipInterval/4) {
	}
}
