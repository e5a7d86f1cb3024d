package tools

import (
	"context"
	"flag"
	"fmt"
	"io"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/load"
)

const loadText = `Plays a stream with many simulated viewers, and reports failures, throughput, loss and
startup times. The exit code is 1 if any viewer failed.

HLS is played like a real player: the variant with the highest bit rate, starting three
target durations behind the live edge, or three parts with LL-HLS. Any other HTTP file is
downloaded repeatedly, and a progressive stream such as live.mp4 is read while it lasts.
A URL that ends in /whep is played over WebRTC.`

// LoadCommand runs weir load. It fails unless every viewer plays to the end.
func LoadCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir load", flag.ContinueOnError)
	l := load.Flags(fs)
	asJSON := fs.Bool("json", false, "print only the result, as one JSON object")
	if err := cli.ParseCommand(fs, in, "[flags] -url URL", loadText); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: pass the URL with -url (%w)", fs.Arg(0), cli.ErrUsage)
	}
	if err := l.Validate(); err != nil {
		return cli.UsageError(err)
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	r := load.New(l).Run(ctx, load.NewBar(progressWriter(in.Stderr), l.Length))
	if err := r.Print(in.Stdout, *asJSON); err != nil {
		return err
	}
	return r.Err()
}

// progressWriter returns w if it is a terminal, and otherwise nil.
func progressWriter(w io.Writer) io.Writer {
	if cli.IsTerminal(w) {
		return w
	}
	return nil
}
