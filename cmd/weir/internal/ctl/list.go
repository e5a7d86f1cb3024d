package ctl

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"time"

	"weir/cmd/weir/internal/cli"
)

// watchEvery is how often -watch looks.
const watchInterval = 2 * time.Second

// clearScreen is for terminals: ECMA-48 CUP and ED.
const clearScreen = "\x1b[H\x1b[2J"

// A board is a command that shows what a running node has, once or again and again.
type listCommand struct {
	*adminClient
	in          cli.Invocation
	json, watch bool
}

func newListCommand(fs *flag.FlagSet, in cli.Invocation) *listCommand {
	b := &listCommand{adminClient: newAdminClient(fs), in: in}
	fs.BoolVar(&b.json, "json", false, "print JSON, as the node answers")
	fs.BoolVar(&b.watch, "watch", false, "print it anew every two seconds, until Ctrl-C")
	return b
}

// parse reads the command line. Nothing may stand behind the flags.
func (b *listCommand) parse(fs *flag.FlagSet, text string) error {
	if err := cli.ParseCommand(fs, b.in, "[flags]", text); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is no flag (%w)", fs.Arg(0), cli.ErrUsage)
	}
	return nil
}

// show prints what look returns: an answer for programs, and a table for people.
func (b *listCommand) show(ctx context.Context, fetch func(context.Context) (response any, t *cli.Table, err error)) error {
	if !b.watch {
		return b.printOnce(ctx, fetch)
	}
	ctx, stop := cli.CancelOnSignal(ctx, b.in.Signals)
	defer stop()
	tick := time.NewTicker(watchInterval)
	defer tick.Stop()
	for {
		if err := b.printOnce(ctx, fetch); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil // Ctrl-C is how one stops watching
		}
	}
}

func (b *listCommand) printOnce(ctx context.Context, fetch func(context.Context) (any, *cli.Table, error)) error {
	response, t, err := fetch(ctx)
	if err != nil {
		return err
	}
	if b.json {
		return json.NewEncoder(b.in.Stdout).Encode(response)
	}
	if b.watch && cli.IsTerminal(b.in.Stdout) {
		io.WriteString(b.in.Stdout, clearScreen) //nolint:errcheck // the next write says it
	}
	t.Print(b.in.Stdout, cli.TerminalWidth(b.in.Stdout))
	return nil
}
