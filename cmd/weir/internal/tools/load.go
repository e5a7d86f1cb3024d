package tools

import (
	"context"
	"flag"
	"fmt"
	"io"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/load"
)

// LoadCommand runs weir load. It fails unless every viewer plays to the end.
func LoadCommand(ctx context.Context, in cli.Invocation) error {
	l, asJSON, err := parseLoad(in)
	if err != nil {
		return err
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	r := load.New(l).Run(ctx, load.NewBar(progressWriter(in.Stderr), l.Length))
	if err := r.Print(in.Stdout, asJSON); err != nil {
		return err
	}
	return r.Err()
}

func parseLoad(in cli.Invocation) (l *load.Options, asJSON bool, err error) {
	fs := flag.NewFlagSet("weir load", flag.ContinueOnError)
	l = load.Flags(fs)
	fs.BoolVar(&asJSON, "json", false, "print the result as one JSON object, and nothing else, on standard output")
	err = cli.ParseCommand(fs, in, "[flags] -url URL",
		"Views a stream many times over, and tells how many viewers saw it to the end, what they got and missed, and how soon.\n"+
			"A playlist of HLS is played as a player would, that of the most bits a second, from three target durations before\n"+
			"the live edge on, without sound that is separate. With low latency, if the server has it, that is three parts. Any other\n"+
			"file over HTTP is fetched again and again; a stream without end, such as live.mp4, for as long as it comes.\n"+
			"The exit code is 1 if not all viewers saw the end.")
	if err != nil {
		return nil, false, err
	}
	if fs.NArg() > 0 {
		return nil, false, fmt.Errorf("%q is one too many: what to view is given with -url (%w)", fs.Arg(0), cli.ErrUsage)
	}
	if err := l.Validate(); err != nil {
		return nil, false, fmt.Errorf("%w (%w)", err, cli.ErrUsage)
	}
	return l, asJSON, nil
}

// progressWriter returns w if it is a terminal, and otherwise nil.
func progressWriter(w io.Writer) io.Writer {
	if cli.IsTerminal(w) {
		return w
	}
	return nil
}
