package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/passthrough"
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
	config
	origin       *passthrough.AgentOptions
	notice       time.Duration
	drain, ready bool
}

// agentCommand is the process beside an origin that knows nothing of it.
func agentCommand(ctx context.Context, in invocation) error {
	c := newAgentConfig()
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
	fs := flag.NewFlagSet("weir agent", flag.ContinueOnError)
	fs.SetOutput(io.Discard) // mistakes are reported once, by main
	c := &agentConfig{config: config{fs: fs, admin: admin.Flags(fs), cluster: cluster.Flags(fs)}, origin: passthrough.AgentFlags(fs)}
	c.set("admin", agentDoor)
	fs.BoolVar(&c.drain, "drain", false, "tell the agent that runs here, at -admin, to take its origin out of rotation, until -ready or until the agent starts anew. Nobody who is connected is cut")
	fs.BoolVar(&c.ready, "ready", false, "tell the agent that runs here, at -admin, to bring its origin back into rotation")
	fs.DurationVar(&c.notice, "drain.notice", 5*time.Second, "how long the agent says that its origin is going, after a signal, before it leaves. Less than a balancer's check interval loses viewers. A second signal does not wait")
	c.logFlags()
	fs.String("config", "", "`file` in YAML with the flags' names as keys. The command line and the environment win over it")
	c.manual = func() manual { return newManual(fs, "weir agent [flags]", agentText) }
	return c
}

// logFlags are those of an edge.
func (c *agentConfig) logFlags() {
	c.fs.StringVar(&c.logLevel, "log.level", "info", "`debug|info|warn|error`: the least important messages to log")
	c.fs.StringVar(&c.logFormat, "log.format", "", "`console|json`: how messages are written. Empty: console on a terminal, otherwise json")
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
	if _, err := zap.ParseAtomicLevel(c.logLevel); err != nil {
		errs = append(errs, fmt.Errorf("-log.level: %w", err))
	}
	if f := c.logFormat; f != "" && f != "console" && f != "json" {
		errs = append(errs, fmt.Errorf("-log.format %q: must be console or json", f))
	}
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
