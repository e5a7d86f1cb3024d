// Package agent implements weir agent, which runs next to an unmodified origin server and reports its health and
// load to edges and load balancers.
package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/ctl"
	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/service"
	"weir/passthrough/agent"
	"weir/proxy"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
)

const (
	// defaultAdminAddr is the default address of the agent's admin API. It differs from an edge's default, because both
	// may run on one machine.
	defaultAdminAddr = "127.0.0.1:9091"
	// defaultGossipAddr is used when -cluster.join is set without -cluster.listen.
	defaultGossipAddr = ":7946"
	// nodeNameSuffix keeps the agent's default node name apart from that of an edge on the same machine.
	nodeNameSuffix = "-origin"
)

// Config holds the flags of weir agent.
type Config struct {
	*cli.FlagConfig
	admin        *admin.Options
	cluster      *cluster.Options
	Origin       *agent.Options
	drainDelay   time.Duration
	drain, ready bool
}

// Command runs weir agent.
func Command(ctx context.Context, in cli.CommandInvocation) error {
	c := NewConfig()
	c.Version = in.Version
	if err := c.Parse(in.Args); err != nil {
		return err
	}
	if c.drain && c.ready {
		return fmt.Errorf("-drain and -ready: use only one of them (%w)", cli.ErrUsage)
	}
	if c.drain || c.ready {
		return ctl.DrainOrigin(ctx, in, c.admin, c.drain)
	}
	if err := c.validate(); err != nil {
		return err
	}
	log, level := c.NewLogger(in.Stderr)
	c.WarnIgnored(log)
	for _, text := range c.Hidden() {
		log.Warn(text)
	}
	a, err := New(c, log, level)
	if err != nil {
		return err
	}
	log.Info("starting weir agent", zap.String("version", c.Version), zap.Stringer("admin", a.admin.Addr()),
		zap.String("gossip", c.cluster.Listen), zap.String("agent_check", c.Origin.AgentCheck))
	return a.run(ctx, in.Signals)
}

// NewConfig declares the flags of weir agent, and returns the Config that they set.
func NewConfig() *Config {
	common := cli.NewFlagConfig("weir agent")
	fs := common.Flags
	c := &Config{
		FlagConfig: common, admin: admin.Flags(fs), cluster: cluster.Flags(fs), Origin: agent.Flags(fs),
	}
	c.SetDefault("admin", defaultAdminAddr)
	fs.BoolVar(&c.drain, "drain", false, "make the agent running at -admin take its origin out of rotation, until "+
		"-ready or an agent restart. Connected viewers stay")
	fs.BoolVar(&c.ready, "ready", false, "make the agent running at -admin put its origin back into rotation")
	fs.DurationVar(&c.drainDelay, "drain.delay", 5*time.Second, "how long the agent reports its origin as "+
		"draining after a signal before it exits. Set it above the load balancer's health check interval")
	c.Help = func() cli.CommandHelp { return cli.NewCommandHelp(fs, "weir agent [flags]", description) }
	return c
}

const description = `Runs next to an unmodified origin server, and reports its health and load to edges
and to load balancers such as HAProxy. For example:

  weir agent -rtsp 127.0.0.1:554 -cluster.join edge1,edge2,edge3 -cluster.key-file cluster.keys
  weir agent -drain
  weir agent -ready

SIGTERM takes the origin out of rotation and stops the agent. The origin process is not affected.`

// validate fills in defaults that depend on other flags, and returns all flag errors together.
func (c *Config) validate() error {
	if len(c.cluster.Join) > 0 && c.cluster.Listen == "" {
		c.cluster.Listen = defaultGossipAddr
	}
	if c.cluster.Name == "" {
		if host, err := os.Hostname(); err == nil {
			c.cluster.Name = host + nodeNameSuffix
		}
	}
	errs := []error{c.Origin.Validate(), c.cluster.Validate(), c.RejectRenamedEnv(os.Environ())}
	if c.cluster.Off() && c.Origin.AgentCheck == "" {
		errs = append(errs, errors.New(
			"-cluster.join, -cluster.listen or -agent-check: one is needed, or the agent has nowhere to report to"))
	}
	if c.drainDelay < 0 {
		errs = append(errs, fmt.Errorf("-drain.delay %v: must not be negative", c.drainDelay))
	}
	errs = append(errs, c.ValidateLog())
	return errors.Join(errs...)
}

// identity returns the description of the origin that the agent gossips.
func (c *Config) identity() cluster.Identity {
	id := cluster.Identity{
		Role: cluster.Origin, Weight: c.Origin.Weight, Capacity: c.Origin.Capacity, Paths: c.Origin.Paths,
	}
	for _, s := range c.Origin.Services() {
		id.Services = append(id.Services, cluster.Service{Proto: s.Proto, Host: s.Host, Port: s.Port})
	}
	return id
}

// EmbedCluster sets [cluster.Options.IsEmbedded].
func (c *Config) EmbedCluster() { c.cluster.IsEmbedded = true }

// An Agent holds the components of a weir agent process.
type Agent struct {
	log        *zap.Logger
	admin      *admin.Admin
	parts      []admin.NamedPart // in start order, without the admin API
	peers      *cluster.Cluster  // nil without a cluster
	drainDelay time.Duration
}

// New builds all parts and binds their sockets, but starts nothing.
func New(c *Config, log *zap.Logger, level zap.AtomicLevel) (*Agent, error) {
	reg := service.NewRegistry()
	n := &Agent{log: log, drainDelay: c.drainDelay}
	peers := proxy.Alone
	if !c.cluster.Off() {
		gossip, err := cluster.New(cluster.Config{Options: *c.cluster, Identity: c.identity(), Metrics: reg, Log: log})
		if err != nil {
			return nil, err
		}
		gossip.Retain(api.VersionTopic, []byte(c.Version))
		peers, n.peers = gossip, gossip
		n.parts = append(n.parts, admin.NamedPart{Name: "cluster", Part: gossip})
	}
	a, err := agent.New(*c.Origin, peers, reg, log)
	if err != nil {
		return nil, err
	}
	if n.peers != nil && c.Origin.Capacity > 0 {
		n.peers.HandleControl(a.Reservations())
	}
	n.parts = append(n.parts, admin.NamedPart{Name: "agent", Part: a})
	n.admin, err = admin.New(*c.admin, admin.Config{
		Parts: n.parts, Level: level, Metrics: reg, Version: c.Version, Log: log, ServesLogLevel: true,
		Routes: map[string]http.HandlerFunc{"/agent/": http.StripPrefix("/agent", a.Routes()).ServeHTTP},
	})
	return n, err
}

// AdminAddr returns the address of the agent's admin API.
func (a *Agent) AdminAddr() net.Addr { return a.admin.Addr() }

// Run runs an agent within another command, which keeps the signals and systemd to itself, until ctx is done or a part
// fails.
func (a *Agent) Run(ctx context.Context) error {
	parts := service.Start(ctx, a.admin, a.parts, a.log)
	select {
	case <-ctx.Done():
	case <-parts.Failed(): // Stop returns the error
	}
	return parts.Stop()
}

// run runs the agent until a signal arrives, ctx is done or a part fails. It then reports the origin as draining, and
// returns. A second signal returns [cli.ErrAborted] at once, with parts still running.
func (a *Agent) run(ctx context.Context, signals <-chan os.Signal) error {
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	go service.OnHangup(serving, func() error { return service.ReloadClusterKeys(a.peers) }, a.log)
	parts := service.Start(ctx, a.admin, a.parts, a.log)
	go service.NotifySystemd(serving, a.admin.Live, a.log)
	select {
	case sig := <-signals:
		a.log.Info("draining", zap.Stringer("signal", sig), zap.Duration("notice", a.drainDelay))
	case <-ctx.Done():
	case err := <-parts.Failed():
		a.log.Error("a component failed; shutting down", zap.Error(err))
		return errors.Join(err, parts.Shutdown(0, signals))
	}
	return parts.Shutdown(a.drainDelay, signals)
}
