package ctl

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"strings"

	"weir/cmd/weir/internal/cli"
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
	var result struct {
		Changed, Mistakes, Warnings []string
		NeedRestart                 []string `json:"need_restart"`
	}
	err := b.do(ctx, adminRequest{
		method: http.MethodPost, path: "config/reload", notFound: "this is not an edge: is -admin right?",
		resultCodes: []int{http.StatusUnprocessableEntity, http.StatusInternalServerError},
	}, &result)
	join := func(list []string, separator string) string {
		for i, s := range list {
			list[i] = strings.Map(cli.SanitizeRune, s)
		}
		return strings.Join(list, separator)
	}
	switch {
	case err != nil:
		return err
	case len(result.Mistakes) > 0:
		return fmt.Errorf("the reload failed:\n%s", join(result.Mistakes, "\n"))
	case len(result.Changed) > 0:
		fmt.Fprintln(in.Stdout, "applied:", join(cli.PreferredNames(result.Changed), ", "))
	case len(result.NeedRestart) == 0:
		fmt.Fprintln(in.Stdout, "no flag has changed")
	}
	if len(result.NeedRestart) > 0 {
		fmt.Fprintln(in.Stdout, "waiting for weir upgrade or a restart:",
			join(cli.PreferredNames(result.NeedRestart), ", "))
	}
	if len(result.Warnings) > 0 {
		fmt.Fprintln(in.Stderr, "warning:", join(result.Warnings, "\nwarning: "))
	}
	return nil
}
