package main

import (
	"context"
	"errors"
	"os"
	"time"

	"go.uber.org/zap"

	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/admin"
	"weir/proxy/cluster"
)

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
	n.admin, err = admin.New(*c.admin, admin.Config{Parts: n.parts, Level: level, Metrics: reg, Version: release(), Log: log})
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
