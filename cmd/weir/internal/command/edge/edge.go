// Package edge assembles and runs an edge node: it declares the flags, builds the handler chain, reloads the
// configuration, stores the sources that come through the admin API, and hands over to a new process in an upgrade.
package edge

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/service"
	"weir/proxy/sys/inherit"
)

// Serve runs an edge. It is the default command.
func Serve(ctx context.Context, in cli.CommandInvocation) (err error) {
	c := NewCustomConfig("weir", in.CustomModes)
	c.Version, c.hasDefaultStore = in.Version, true
	if c.inherited, err = inherit.Claim(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.inherited.ReportReady(err)
		}
	}()
	if err := c.Parse(in.Args); errors.Is(err, cli.ErrUsage) {
		c.parseErr = err // New reports it with the other errors
	} else if err != nil {
		return err
	}
	if c.printVersion {
		fmt.Fprintln(in.Stdout, cli.VersionLine(in.Version))
		return nil
	}
	idle := c.isEmpty()
	if idle && cli.IsTerminal(in.Stderr) {
		fmt.Fprint(in.Stderr, gettingStarted)
		return nil
	}
	c.reread = func() (*Config, error) {
		next := NewCustomConfig("weir", in.CustomModes)
		return next, next.Parse(in.Args)
	}
	log, level := c.NewLogger(in.Stderr)
	if idle {
		log.Warn("nothing is configured; try weir -origin rtsp://HOST, weir demo or weir -h")
	}
	c.setLocalPaths()
	c.logWarnings(log)
	n, err := New(c, log, level)
	if err != nil {
		return err
	}
	if unknown := c.UnknownEnvVars(os.Environ()); len(unknown) > 0 {
		log.Warn("ignoring environment variables that match no flag", zap.Strings("environment", unknown))
	}
	if !slices.Contains(c.modeChain(), "cache") { // which sets a limit that leaves room for its RAM tier
		service.LimitHeap()
	}
	defer cli.Spawn(context.WithoutCancel(ctx), service.PaceGC)()
	return n.Run(ctx, in.Signals)
}

// gettingStarted is printed when weir runs on a terminal without any configuration.
const gettingStarted = `Weir is a streaming proxy between viewers and origin servers. To get started:

  weir demo                                try everything on this machine
  weir -source /cam1=rtsp://10.0.0.9/main  restream a camera
  weir -origin rtsp://10.0.0.1:554         proxy an RTSP server
  weir -origin http://10.0.0.1             cache HLS, DASH or files
  weir -h                                  list the main flags and all commands
`

// Help returns the help of the edge.
func Help(fs *flag.FlagSet) cli.CommandHelp {
	return cli.NewCommandHelp(fs, "weir [flags]",
		`Runs an edge, a streaming proxy between viewers and origin servers. For example:

  weir -origin rtsp://10.0.0.1:554

Every flag can also be set in the environment (WEIR_SPLITTER_LINGER=20s) or in the -config file.`)
}
