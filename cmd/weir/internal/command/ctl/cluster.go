package ctl

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/passthrough/origin"
)

// ClusterCommand runs weir cluster, which lists the edges and agents that an edge knows.
func ClusterCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir cluster", flag.ContinueOnError)
	b := newListCommand(fs, in)
	if err := b.parse(fs, "Lists the edges and origin agents in the cluster of a running edge, with their role, "+
		"state, version and load.\nAn origin's LOAD is the utilization of its host's busiest resource. A dash stands "+
		"for what a node does not report."); err != nil {
		return err
	}
	return b.show(ctx, b.fetchCluster)
}

// A nodeList is what weir cluster shows.
type nodeList struct {
	api.Cluster
	Origins []origin.OriginStatus `json:"origins"` // those that have an agent
}

func (b *listCommand) fetchCluster(ctx context.Context) (any, *cli.TextTable, error) {
	var l nodeList
	if err := b.do(ctx, adminRequest{
		method: http.MethodGet, path: "api/v1/cluster",
		notFound: "this is an agent; set -admin to the address of an edge",
	}, &l.Cluster); err != nil {
		return nil, nil, err
	}
	var status origin.Status
	if err := b.do(ctx, adminRequest{method: http.MethodGet, path: "origins/list"}, &status); err != nil {
		return nil, nil, err
	}
	l.Origins = slices.DeleteFunc(status.Origins, func(o origin.OriginStatus) bool { return o.Agent == "" })
	t := &cli.TextTable{
		Header:         []string{"NODE", "ROLE", "STATE", "VERSION", "LOAD", "GOSSIP", "SERVES"},
		TruncateColumn: 6,
	}
	slices.SortStableFunc(l.Nodes, func(a, b api.ClusterNode) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Name, b.Name))
	})
	members := map[string]int{} // by role
	for _, n := range l.Nodes {
		t.Rows = append(t.Rows, l.row(n))
		if n.State != "left" {
			members[n.Role]++
		}
	}
	t.Footer = cli.Plural(members["edge"], "edge") + ", " + cli.Plural(members["origin"], "origin")
	if len(l.Origins) > 0 {
		t.Footer += "\nan origin's percentage is the use of its busiest resource: CPU, -capacity or -bandwidth"
	}
	if !l.Enabled {
		t.Footer = "this edge is in no cluster; form one with -cluster.listen, -cluster.join and -cluster.key-file"
	}
	return l, t, nil
}

func (l *nodeList) row(n api.ClusterNode) []string {
	services := slices.DeleteFunc(slices.Clone(l.Origins), func(o origin.OriginStatus) bool { return o.Agent != n.Name })
	return []string{
		n.Name, n.Role, nodeState(n, services), cmp.Or(n.Version, "-"), nodeLoad(n, services), n.Address,
		cmp.Or(strings.Join(n.Services, " "), "-"),
	}
}

// nodeState returns a node's state in gossip or, for a live agent, what keeps viewers from its origin.
func nodeState(n api.ClusterNode, services []origin.OriginStatus) string {
	isDraining := func(o origin.OriginStatus) bool { return o.Word == "draining" }
	isNotDraining := func(o origin.OriginStatus) bool { return !isDraining(o) }
	isDown := func(o origin.OriginStatus) bool { return o.Word == "unwell" || o.State == "down" }
	switch {
	case n.Lost:
		return "lost"
	case n.State != "alive":
		return n.State
	case slices.ContainsFunc(services, isDraining) && slices.ContainsFunc(services, isNotDraining):
		return "partly draining"
	case slices.ContainsFunc(services, isDraining):
		return "draining"
	case slices.ContainsFunc(services, isDown):
		return "unhealthy"
	}
	return n.State
}

func nodeLoad(n api.ClusterNode, services []origin.OriginStatus) string {
	if n.Load != nil {
		return cli.Plural(n.Load.Viewers, "viewer") + ", " + formatBitrate(n.Load.BitrateOut)
	}
	if n.State == "left" || len(services) == 0 || services[0].Load == nil {
		return "-"
	}
	report := services[0] // an agent reports one load for all its services
	load := fmt.Sprintf("%.0f%%", 100**report.Load)
	if report.Counted == nil {
		return load
	}
	return cli.Plural(*report.Counted, "connection") + ", " + load
}
