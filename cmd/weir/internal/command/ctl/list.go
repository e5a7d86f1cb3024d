package ctl

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
)

// watchInterval is how often -watch refreshes.
const watchInterval = 2 * time.Second

// clearScreen moves the cursor to the top left and erases the terminal (ECMA-48 CUP and ED).
const clearScreen = "\x1b[H\x1b[2J"

// A listCommand prints a list from the admin API as a table or as JSON, once or repeatedly.
type listCommand struct {
	*adminClient
	in          cli.CommandInvocation
	json, watch bool
}

func newListCommand(fs *flag.FlagSet, in cli.CommandInvocation) *listCommand {
	b := &listCommand{adminClient: newAdminClient(fs), in: in}
	fs.BoolVar(&b.json, "json", false, "print the admin API's JSON response")
	fs.BoolVar(&b.watch, "watch", false, "refresh every two seconds until Ctrl-C")
	return b
}

// parse parses the command line, which must have only flags.
func (b *listCommand) parse(fs *flag.FlagSet, text string) error {
	if err := cli.ParseCommand(fs, b.in, "[flags]", text); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is not a flag (%w)", fs.Arg(0), cli.ErrUsage)
	}
	return nil
}

// apply sends a request that changes something, and prints done if it succeeds.
func (b *listCommand) apply(ctx context.Context, r adminRequest, result any, done string) error {
	if err := b.do(ctx, r, result); err != nil {
		return err
	}
	fmt.Fprintln(b.in.Stdout, done)
	return nil
}

// show calls fetch and prints its table, or its raw response with -json. With -watch it repeats until it is
// interrupted.
func (b *listCommand) show(
	ctx context.Context, fetch func(context.Context) (response any, t *cli.TextTable, err error),
) error {
	if !b.watch {
		return b.printOnce(ctx, fetch)
	}
	ctx, stop := cli.CancelOnSignal(ctx, b.in.Signals)
	defer stop()
	for {
		if err := b.printOnce(ctx, fetch); err != nil && ctx.Err() == nil {
			return err
		}
		if !proxy.Sleep(ctx, watchInterval) {
			return nil // Ctrl-C is the normal way to end -watch
		}
	}
}

func (b *listCommand) printOnce(ctx context.Context, fetch func(context.Context) (any, *cli.TextTable, error)) error {
	response, t, err := fetch(ctx)
	if err != nil {
		return err
	}
	if b.json {
		return json.NewEncoder(b.in.Stdout).Encode(response)
	}
	if b.watch && cli.IsTerminal(b.in.Stdout) {
		io.WriteString(b.in.Stdout, clearScreen) //nolint:errcheck // the next write fails too
	}
	t.Print(b.in.Stdout, cli.TerminalWidth(b.in.Stdout))
	return nil
}
