// Package agent implements weir agent, which runs next to an unmodified origin server and reports its health and
// load to edges and load balancers.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"go.uber.org/zap"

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
	*commonConfig
	admin        *admin.Options
	cluster      *cluster.Options
	origin       *passthrough.AgentOptions
	notice       time.Duration
	drain, ready bool
}

// agentCommand is the process beside an origin that knows nothing of it.
func agentCommand(ctx context.Context, in invocation) error {
	c := newAgentConfig()
	c.release = in.version
	if err := c.parse(in.args); err != nil {
		return err
	}
	if c.drain && c.ready {
		return fmt.Errorf("-drain and -ready: one or the other (%w)", errUsage)
	}
	if c.drain || c.ready {
		return drainOrigin(ctx, in, c.admin, c.drain)
	}
	if err := c.complete(); err != nil {
		return err
	}
	log, level := c.logger(in.stderr)
	c.warn(log)
	a, err := newAgentNode(c, log, level)
	if err != nil {
		return err
	}
	return a.run(ctx, in.signals)
}

func newAgentConfig() *agentConfig {
	common := newCommonConfig("weir agent")
	fs := common.fs
	c := &agentConfig{commonConfig: common, admin: admin.Flags(fs), cluster: cluster.Flags(fs), origin: passthrough.AgentFlags(fs)}
	c.set("admin", agentDoor)
	fs.BoolVar(&c.drain, "drain", false, "tell the agent that runs here, at -admin, to take its origin out of rotation, until -ready or until the agent starts anew. Nobody who is connected is cut")
	fs.BoolVar(&c.ready, "ready", false, "tell the agent that runs here, at -admin, to bring its origin back into rotation")
	fs.DurationVar(&c.notice, "drain.notice", 5*time.Second, "how long the agent says that its origin is going, after a signal, before it leaves. Less than a balancer's check interval loses viewers. A second signal does not wait")
	c.manual = func() manual { return newManual(fs, "weir agent [flags]", agentText) }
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
	errs := []error{c.origin.Validate(), c.cluster.Validate()}
	if c.cluster.Off() && c.origin.AgentCheck == "" {
		errs = append(errs, errors.New("-cluster.join, -cluster.listen or -agent-check: one is needed, or nobody would hear of the origin"))
	}
	if c.notice < 0 {
		errs = append(errs, fmt.Errorf("-drain.notice %v: must not be negative", c.notice))
	}
	errs = append(errs, c.validateLog())
	return errors.Join(errs...)
}

// identity is what the agent says of its origin.
func (c *agentConfig) identity() cluster.Identity {
	id := cluster.Identity{Role: cluster.Origin, Weight: c.origin.Weight, Capacity: c.origin.Capacity, Paths: c.origin.Paths}
	for _, s := range c.origin.Services() {
		id.Services = append(id.Services, cluster.Service{Proto: s.Proto, Host: s.Host, Port: s.Port})
	}
	return id
}

// An agentNode is a running agent: its parts in the order in which they start.
type agentNode struct {
	log    *zap.Logger
	admin  *admin.Admin
	parts  []admin.Named    // without the admin door
	peers  *cluster.Cluster // nil without
	notice time.Duration
}

// newAgentNode builds all parts and binds their sockets. Nothing runs yet.
func newAgentNode(c *agentConfig, log *zap.Logger, level zap.AtomicLevel) (*agentNode, error) {
	reg := newRegistry()
	n := &agentNode{log: log, notice: c.notice}
	peers := proxy.Alone
	if !c.cluster.Off() {
		gossip, err := cluster.New(cluster.Config{Options: *c.cluster, Identity: c.identity(), Metrics: reg, Log: log})
		if err != nil {
			return nil, err
		}
		peers, n.peers = gossip, gossip
		n.parts = append(n.parts, admin.Named{Name: "cluster", Part: gossip})
	}
	a, err := passthrough.NewAgent(*c.origin, peers, reg, log)
	if err != nil {
		return nil, err
	}
	n.parts = append(n.parts, admin.Named{Name: "agent", Part: a})
	n.admin, err = admin.New(*c.admin, admin.Config{Parts: n.parts, Level: level, Metrics: reg, Version: c.release, Log: log})
	return n, err
}

// run runs the agent until a signal arrives, ctx is done or a part fails. It then reports the origin as draining, and
// returns. A second signal returns [cli.ErrAborted] at once, with parts still running.
func (n *agentNode) run(ctx context.Context, signals <-chan os.Signal) error {
	serving, stopServing := context.WithCancel(context.WithoutCancel(ctx))
	defer stopServing()
	go heedHangups(serving, func() error { return reloadKeys(n.peers) }, n.log)
	parts := startParts(ctx, n.admin, n.parts, n.log)
	go tellSystemd(serving, n.admin.Live, n.log)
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
