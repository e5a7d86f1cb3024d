// Package edge assembles and runs an edge node: it declares the flags, builds the handler chain, reloads the
// configuration, stores the sources that come through the admin API, and hands over to a new process in an upgrade.
package edge

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/inherit"
)

// serve is the edge node.
func Serve(ctx context.Context, in cli.Invocation) (err error) {
	c := NewConfig("weir")
	c.Release = in.Version
	if c.estate, err = inherit.Claim(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.estate.ReportReady(err)
		}
	}()
	if err := c.Parse(in.Args); errors.Is(err, cli.ErrUsage) {
		c.mistakes = err // newNode reports it with all others
	} else if err != nil {
		return err
	}
	if c.version {
		fmt.Fprintln(in.Stdout, cli.VersionLine(in.Version))
		return nil
	}
	idle := c.untouched()
	if idle && cli.Terminal(in.Stderr) {
		fmt.Fprint(in.Stderr, firstSteps)
		return nil
	}
	c.again = func() (*Config, error) { next := NewConfig("weir"); return next, next.Parse(in.Args) }
	log, level := c.Logger(in.Stderr)
	if idle {
		log.Warn("nothing is configured: begin with weir -origin rtsp://HOST, with weir demo, or with weir -h")
	}
	if strays := c.Strays(os.Environ()); len(strays) > 0 {
		log.Warn("no flag is named as these variables are", zap.Strings("environment", strays))
	}
	c.Warn(log)
	n, err := NewNode(c, log, level)
	if err != nil {
		return err
	}
	return n.Run(ctx, in.Signals)
}

// firstSteps is for a person who types weir and nothing else.
const firstSteps = `weir stands between viewers and origin servers. Begin with one of these:

  weir demo                              see it all on this machine
  weir -origin rtsp://10.0.0.1:554       your camera or media server
  weir -origin http://10.0.0.1           your HLS, DASH or files, cached
  weir -h                                the most important flags
`

// edgeManual is the manual of the edge.
func EdgeManual(fs *flag.FlagSet) cli.Manual {
	return cli.NewManual(fs, "weir [flags]", `Stands between viewers and origins, for example:

  weir -origin rtsp://10.0.0.1:554

Every flag can stand in the environment (WEIR_SPLITTER_LINGER=20s) or in -config.`)
}
