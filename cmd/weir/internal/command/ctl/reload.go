package ctl

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"strings"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/format/problem"
)

const reloadText = `Makes a running edge read its configuration again, and prints the flags that have
changed. No viewer is disconnected. If the configuration is invalid, the edge keeps
the previous one and the errors are printed.`

// ReloadCommand runs weir reload, which makes an edge apply its changed configuration.
func ReloadCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir reload", flag.ContinueOnError)
	b := &listCommand{adminClient: newAdminClient(fs), in: in}
	if err := b.parse(fs, reloadText); err != nil {
		return err
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	var result api.ReloadResult
	err := b.do(ctx, adminRequest{
		method: http.MethodPost, path: "api/v1/config/reload", notFound: "this is not an edge: is -admin right?",
	}, &result)
	join := func(list []string, separator string) string {
		for i, s := range list {
			list[i] = strings.Map(cli.SanitizeRune, s)
		}
		return strings.Join(list, separator)
	}
	if p, ok := errors.AsType[*problem.Details](err); ok {
		return fmt.Errorf("the reload failed:\n%s", join(p.Errors, "\n"))
	}
	switch {
	case err != nil:
		return err
	case len(result.Changed) > 0:
		fmt.Fprintln(in.Stdout, "applied:", join(result.Changed, ", "))
	case len(result.NeedRestart) == 0:
		fmt.Fprintln(in.Stdout, "no flag has changed")
	}
	if len(result.NeedRestart) > 0 {
		fmt.Fprintln(in.Stdout, "waiting for weir upgrade or a restart:", join(result.NeedRestart, ", "))
	}
	if len(result.Warnings) > 0 {
		fmt.Fprintln(in.Stderr, "warning:", join(result.Warnings, "\nwarning: "))
	}
	return nil
}
