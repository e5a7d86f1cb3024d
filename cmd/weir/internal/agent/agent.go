// Package agent implements weir agent, which runs next to an unmodified origin server and reports its health and
// load to edges and load balancers.
package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/ctl"
	"weir/cmd/weir/internal/service"
	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/admin"
	"weir/proxy/cluster"
)

const (
	// agentDoor is another than an edge's, which may live on the same machine.
	agentDoor = "127.0.0.1:9091"
	// agentGossip is where an agent listens that joins somebody and does not say where.
	agentGossip = ":7946"
	// agentSuffix makes an agent's name another than that of an edge on the machine.
	agentSuffix = "-origin"
)

// An agentConfig is what an agent's flags say. Of config it has what reads flags and
// makes the log, the door and the cluster.
type agentConfig struct {
	*cli.CommonConfig
	admin        *admin.Options
	cluster      *cluster.Options
	Origin       *passthrough.AgentOptions
	notice       time.Duration
	drain, ready bool
}

// agentCommand is the process beside an origin that knows nothing of it.
func AgentCommand(ctx context.Context, in cli.Invocation) error {
	c := NewAgentConfig()
	c.Release = in.Version
	if err := c.Parse(in.Args); err != nil {
		return err
	}
	if c.drain && c.ready {
		return fmt.Errorf("-drain and -ready: one or the other (%w)", cli.ErrUsage)
	}
	if c.drain || c.ready {
		return ctl.DrainOrigin(ctx, in, c.admin, c.drain)
	}
	if err := c.complete(); err != nil {
		return err
	}
	log, level := c.Logger(in.Stderr)
	c.Warn(log)
	a, err := newAgentNode(c, log, level)
	if err != nil {
		return err
	}
	return a.run(ctx, in.Signals)
}

func NewAgentConfig() *agentConfig {
	common := cli.NewCommonConfig("weir agent")
	fs := common.Fs
	c := &agentConfig{CommonConfig: common, admin: admin.Flags(fs), cluster: cluster.Flags(fs), Origin: passthrough.AgentFlags(fs)}
	c.Set("admin", agentDoor)
	fs.BoolVar(&c.drain, "drain", false, "tell the agent that runs here, at -admin, to take its origin out of rotation, until -ready or until the agent starts anew. Nobody who is connected is cut")
	fs.BoolVar(&c.ready, "ready", false, "tell the agent that runs here, at -admin, to bring its origin back into rotation")
	fs.DurationVar(&c.notice, "drain.notice", 5*time.Second, "how long the agent says that its origin is going, after a signal, before it leaves. Less than a balancer's check interval loses viewers. A second signal does not wait")
	c.Manual = func() cli.Manual { return cli.NewManual(fs, "weir agent [flags]", agentText) }
	return c
}

// agentText says what an agent is for.
const agentText = `Stands beside an origin, which needs no change. It tells edges how the origin is, and
load balancers of other kinds as well. For example:

  weir agent -rtsp 127.0.0.1:554 -cluster.join edge1 -cluster.key-file cluster.keys
  weir agent -drain
  weir agent -ready

A signal takes the origin out of rotation and ends the agent. The origin itself is never touched.`

// complete works out what was not said, and reports all mistakes together.
func (c *agentConfig) complete() error {
	if len(c.cluster.Join) > 0 && c.cluster.Listen == "" {
		c.cluster.Listen = agentGossip
	}
	if c.cluster.Name == "" {
		if host, err := os.Hostname(); err == nil {
			c.cluster.Name = host + agentSuffix
		}
	}
	errs := []error{c.Origin.Validate(), c.cluster.Validate()}
	if c.cluster.Off() && c.Origin.AgentCheck == "" {
		errs = append(errs, errors.New("-cluster.join, -cluster.listen or -agent-check: one is needed, or nobody would hear of the origin"))
	}
	if c.notice < 0 {
		errs = append(errs, fmt.Errorf("-drain.notice %v: must not be negative", c.notice))
	}
	errs = append(errs, c.ValidateLog())
	return errors.Join(errs...)
}

// identity is what the agent says of its origin.
func (c *agentConfig) identity() cluster.Identity {
	id := cluster.Identity{Role: cluster.Origin, Weight: c.Origin.Weight, Capacity: c.Origin.Capacity, Paths: c.Origin.Paths}
	for _, s := range c.Origin.Services() {
		id.Services = append(id.Services, cluster.Service{Proto: s.Proto, Host: s.Host, Port: s.Port})
	}
	return id
}

// An agentNode is a running agent: its parts in the order in which they start.
type agentNode struct {
	log    *zap.Logger
	admin  *admin.Admin
	parts  []admin.NamedPart // without the admin door
	peers  *cluster.Cluster  // nil without
	notice time.Duration
}

// newAgentNode builds all parts and binds their sockets. Nothing runs yet.
func newAgentNode(c *agentConfig, log *zap.Logger, level zap.AtomicLevel) (*agentNode, error) {
	reg := service.NewRegistry()
	n := &agentNode{log: log, notice: c.notice}
	peers := proxy.Alone
	if !c.cluster.Off() {
		gossip, err := cluster.New(cluster.Config{Options: *c.cluster, Identity: c.identity(), Metrics: reg, Log: log})
		if err != nil {
			return nil, err
		}
		peers, n.peers = gossip, gossip
		n.parts = append(n.parts, admin.NamedPart{Name: "cluster", Part: gossip})
	}
	a, err := passthrough.NewAgent(*c.Origin, peers, reg, log)
	if err != nil {
		return nil, err
	}
	n.parts = append(n.parts, admin.NamedPart{Name: "agent", Part: a})
	n.admin, err = admin.New(*c.admin, admin.Config{Parts: n.parts, Level: level, Metrics: reg, Version: c.Release, Log: log})
	return n, err
}

// run runs the agent until a signal arrives, ctx is done or a part fails. It then reports the origin as draining, and
// returns. A second signal returns [cli.ErrAborted] at once, with parts still running.
func (n *agentNode) run(ctx context.Context, signals <-chan os.Signal) error {
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	go service.HeedHangups(serving, func() error { return service.ReloadKeys(n.peers) }, n.log)
	parts := service.StartParts(ctx, n.admin, n.parts, n.log)
	go service.TellSystemd(serving, n.admin.Live, n.log)
	select {
	case sig := <-signals:
		n.log.Info("draining", zap.Stringer("signal", sig), zap.Duration("notice", n.notice))
	case <-ctx.Done():
	case err := <-parts.Failed():
		n.log.Error("part failed", zap.Error(err))
		return errors.Join(err, parts.Shutdown(0, signals))
	}
	return parts.Shutdown(n.notice, signals)
}
