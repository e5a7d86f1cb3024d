package main

import (
	"context"
	"fmt"
	"net/http"

	"weir/proxy/admin"
)

// drainOrigin makes the running agent take its origin out of rotation, or put it back if drain is false.
func drainOrigin(ctx context.Context, in invocation, agent *admin.Options, drain bool) error {
	r := adminRequest{method: http.MethodPost, path: "agent/ready", notFound: "this is not an agent: is -admin right?"}
	done := "the origin is in rotation"
	if drain {
		r.path, done = "agent/drain", "the origin is out of rotation; connected viewers stay"
	}
	ctx, stop := untilSignal(ctx, in.signals)
	defer stop()
	var state struct{ Draining *bool }
	if err := (&adminClient{agent, requestTimeout}).do(ctx, r, &state); err != nil {
		return err
	}
	if state.Draining == nil || *state.Draining != drain {
		return errUnexpectedResponse
	}
	fmt.Fprintln(in.stdout, done)
	return nil
}
