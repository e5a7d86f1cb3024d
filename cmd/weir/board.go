package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"time"
)

// watchEvery is how often -watch looks.
const watchEvery = 2 * time.Second

// clearScreen is for terminals: ECMA-48 CUP and ED.
const clearScreen = "\x1b[H\x1b[2J"

// A board is a command that shows what a running node has, once or again and again.
type board struct {
	*adminClient
	in          invocation
	json, watch bool
}

func newBoard(fs *flag.FlagSet, in invocation) *board {
	b := &board{adminClient: newAdminClient(fs), in: in}
	fs.BoolVar(&b.json, "json", false, "print JSON, as the node answers")
	fs.BoolVar(&b.watch, "watch", false, "print it anew every two seconds, until Ctrl-C")
	return b
}

// parse reads the command line. Nothing may stand behind the flags.
func (b *board) parse(fs *flag.FlagSet, text string) error {
	if err := parseTool(fs, b.in, "[flags]", text); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is no flag (%w)", fs.Arg(0), errUsage)
	}
	return nil
}

// show prints what look returns: an answer for programs, and a table for people.
func (b *board) show(ctx context.Context, look func(context.Context) (answer any, t *listing, err error)) error {
	if !b.watch {
		return b.once(ctx, look)
	}
	ctx, stop := untilSignal(ctx, b.in.signals)
	defer stop()
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	for {
		if err := b.once(ctx, look); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil // Ctrl-C is how one stops watching
		}
	}
}

func (b *board) once(ctx context.Context, look func(context.Context) (any, *listing, error)) error {
	answer, t, err := look(ctx)
	if err != nil {
		return err
	}
	if b.json {
		return json.NewEncoder(b.in.stdout).Encode(answer)
	}
	if b.watch && terminal(b.in.stdout) {
		io.WriteString(b.in.stdout, clearScreen) //nolint:errcheck // the next write says it
	}
	t.print(b.in.stdout, widthOf(b.in.stdout))
	return nil
}
