// Package cluster is who else is there: it finds the other nodes by gossip (hashicorp's
// memberlist), knows what each says of itself, tells them what parts of this node have to tell
// (proxy.Peers), and says which edge is to fetch what (Owner).
//
// It is for discovery and for hints. A node that dies is noticed after six to twenty-five seconds, so
// whoever moves media finds out by itself, and asks here only where else to go. What is
// gossiped may be late, and is lost when its time to live has passed; it is never a lock, and
// no counter. Nothing here is for data: a message has at most 1000 bytes, and a node sends
// about 36 KB/s at most, thirty datagrams; beyond that messages come later than they might.
// That is reached by 20 nodes that tell 1000 bytes each second (some of it comes 8 s late), or
// 300 bytes (then it comes within a second).
//
// A node has a name and an ID made of it, for ever, and an epoch, the time of its start. What
// it says of itself (Identity, at most 220 bytes) is part of its membership and does not
// change. What it tells are records under topics, each with one writer: the newer (epoch,
// sequence) wins, is sent on by all who take it for news, and is forgotten when its time to
// live has passed. All that is live is exchanged when a node joins, and every 30 s with some
// node, so that who was away hears of it too.
//
// Who has a key of the cluster is trusted with everything but this node's own words; who has
// none is not heard. There is no protection against packets recorded and sent again but that
// what is older than what is known counts for nothing.
//
// Limits: 1024 nodes, 32 topics of each, 8 MiB of records, 10 minutes to live; 256 nodes that
// have left are remembered, for a day at most; 128 connections from others at once. What does
// not fit is refused and counted. Datagrams are of 1280 bytes at most, headers included.
//
// Locks: memberlist calls us holding its own, so it is never called with Cluster.mu held:
// memberlist's, then Cluster.mu, then a queue's. The queues take no lock of ours. Some
// goroutines of memberlist's outlive Run for as long as a probe takes, and do nothing more.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/inherit"
)

// Config is what New needs.
type Config struct {
	Options  Options  // with Listen
	Identity Identity // but for Name, ID and Epoch
	Metrics  prometheus.Registerer
	Estate   *inherit.State // of the sockets; nil: they are new
	Log      *zap.Logger
}

// A Cluster is this node's view of all, and its voice. All methods may be called by
// any goroutine at any time, before Run and after it too.
type Cluster struct {
	opt        Options
	tuning     tuning
	log        *zap.Logger
	self       localNode
	transport  *transport
	list       atomic.Pointer[memberlist.Memberlist] // nil before Run
	views      viewCache
	syncs      syncGroup
	rejections map[rejectReason]*atomic.Uint64
	upstream   *Upstream // nil: edges do not share

	mu          sync.Mutex // guards what follows; the types name the fields that need no lock
	members     memberTable
	table       *recordTable
	broadcaster broadcaster
	keyring     keyring
	seeds       seedState
	conflict    nameConflict
}

var (
	_ proxy.Peers   = (*Cluster)(nil)
	_ proxy.Part    = (*Cluster)(nil)
	_ proxy.Drainer = (*Cluster)(nil)
)

// New reads the keys and binds the sockets; its errors name the flag. It starts
// nothing.
func New(cfg Config) (*Cluster, error) { return newCluster(cfg, defaultTuning) }

func newCluster(cfg Config, t tuning) (*Cluster, error) {
	if err := cfg.Options.Validate(); err != nil {
		return nil, err
	}
	if cfg.Options.Off() {
		return nil, errors.New("-cluster.listen: needed for a cluster")
	}
	now := time.Now()
	c := &Cluster{
		opt: cfg.Options, tuning: t, log: cfg.Log.Named("cluster"), rejections: map[rejectReason]*atomic.Uint64{},
		views: viewCache{changed: make(chan struct{}, 1)}, members: memberTable{all: map[string]*member{}},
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
	if err := c.keyring.load(c.opt.KeyFile); err != nil {
		return nil, err
	}
	if err := c.bind(cfg.Estate); err != nil {
		return nil, err
	}
	cfg.Metrics.MustRegister(collector{c})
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
	return nil
}

// Serve sets where this node serves viewers. It is to be called before Run.
func (c *Cluster) SetServices(services []Service) error { return c.self.setServices(services) }

// Address is the one at which others reach this node's gossip.
func (c *Cluster) Address() netip.Addr { return c.transport.advertise.Addr() }

// Name is this node's.
func (c *Cluster) Name() string { return c.self.Name }

// OnChange has f called, by one goroutine and never twice at once, when Nodes or
// Owner may say something else than before. It is to be called before Run.
func (c *Cluster) OnChange(f func()) { c.views.watchers = append(c.views.watchers, f) }

// Run takes part in the cluster until ctx is done, and then leaves it, which takes
// one to four seconds if there is anybody else.
func (c *Cluster) Run(ctx context.Context) error {
	c.transport.start()
	list, err := memberlist.Create(c.config())
	if err != nil {
		c.transport.Shutdown() //nolint:errcheck // returns none
		return fmt.Errorf("cluster: %w", err)
	}
	c.list.Store(list)
	c.log.Info("started", zap.String("node", c.self.Name), zap.Stringer("address", c.transport.advertise), zap.Bool("encrypted", c.keyring.ring != nil))
	timeout := time.AfterFunc(c.tuning.joinTimeout, func() { c.seeds.timedOut.Store(true) })
	defer timeout.Stop()
	var wg sync.WaitGroup
	wg.Go(func() { c.rejoinLoop(ctx, list) })
	wg.Go(func() { c.conflictLoop(ctx, list) })
	wg.Go(func() { c.syncLoop(ctx, list) })
	if c.upstream != nil {
		wg.Go(func() { c.upstream.probeLoop(ctx) })
	}
	c.maintenanceLoop(ctx)
	c.transport.stopDialing()
	wg.Wait()
	c.syncs.wait()
	c.leave(list)
	c.log.Info("stopped")
	return nil
}

// work does what is due until ctx is done.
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

// tend forgets what is over and says what is to be said again.
func (c *Cluster) maintain(now time.Time) {
	defer proxy.Recover(c.log, proxy.ScopeCluster, nil)
	for _, at := range c.expire(now) {
		c.log.Error("another node has this node's name, give one of them another -cluster.name", zap.Stringer("address", at))
	}
}

// expire drops expired records and members, republishes what is due, and returns the addresses of newly found nodes
// that have this node's name.
func (c *Cluster) expire(now time.Time) []netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.table.sweep(now) {
		c.views.invalidate()
	}
	c.pruneMembers(now)
	c.republishSettled(now)
	if now.Sub(c.broadcaster.statePublished) >= stateInterval {
		c.publishState(now)
	}
	return c.conflict.update(c.conflictingMembers(now))
}

// Drain implements proxy.Drainer: the others are told that this node takes nothing
// new.
func (c *Cluster) Drain() { c.setState(stateDraining) }

func (c *Cluster) setState(s nodeState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broadcaster.state < s {
		c.broadcaster.state = s
		c.views.invalidate()
		c.publishState(time.Now())
	}
}

// leave tells the others, waits until that and all that was told before has gone
// out, and closes the sockets.
func (c *Cluster) leave(list *memberlist.Memberlist) {
	c.setState(stateLeaving)
	if c.upstream != nil {
		c.upstream.http.CloseIdleConnections()
	}
	if c.members.alive.Load() > 1 {
		c.flush()
		if err := list.Leave(c.tuning.leaveTimeout); err != nil {
			c.log.Debug("left without being sure that others heard", zap.Error(err))
		}
		// Others who have not heard yet should still find somebody who answers.
		<-time.After(c.tuning.leaveDelay)
	}
	list.Shutdown() //nolint:errcheck // returns none
}

// flush waits until the queues are empty. They may never be where there is much to
// relay.
func (c *Cluster) flush() {
	tick := time.NewTicker(c.tuning.gossipInterval / 4)
	defer tick.Stop()
	over := time.After(c.tuning.flushTimeout)
	for c.broadcaster.queued() > 0 {
		select {
		case <-over:
			return
		case <-tick.C:
		}
	}
}
