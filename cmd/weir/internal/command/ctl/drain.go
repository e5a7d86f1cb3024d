package ctl

import (
	"context"
	"flag"
	"fmt"
	"net/http"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/server/admin"
)

// DrainOrigin makes the running agent take its origin out of rotation, or put it back if drain is false.
func DrainOrigin(ctx context.Context, in cli.CommandInvocation, agent *admin.Options, drain bool) error {
	r := adminRequest{method: http.MethodPost, path: "agent/ready", notFound: "this is not an agent: is -admin right?"}
	done := "the origin is in rotation"
	if drain {
		r.path, done = "agent/drain", "the origin is out of rotation; connected viewers stay"
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	var state struct{ Draining *bool }
	if err := (&adminClient{agent, requestTimeout}).do(ctx, r, &state); err != nil {
		return err
	}
	if state.Draining == nil || *state.Draining != drain {
		return errUnexpectedResponse
	}
	fmt.Fprintln(in.Stdout, done)
	return nil
}

// DrainCommand runs weir drain, which makes an edge fail its readiness check, or pass it again.
func DrainCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir drain", flag.ContinueOnError)
	b := &listCommand{adminClient: newAdminClient(fs), in: in}
	end := fs.Bool("end", false, "put the edge back into rotation")
	if err := b.parse(fs, "Makes /readyz of a running edge return 503, so that load balancers stop sending it "+
		"viewers. No viewer is rejected or disconnected."); err != nil {
		return err
	}
	done := "the edge is draining"
	if *end {
		done = "the edge is back in rotation"
	}
	body := map[string]bool{"draining": !*end}
	return b.apply(ctx, adminRequest{method: http.MethodPatch, path: "api/v1/node", body: body}, new(any), done)
}
