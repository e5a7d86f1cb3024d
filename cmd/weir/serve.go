// Package edge assembles and runs an edge node: it declares the flags, builds the handler chain, reloads the
// configuration, stores the sources that come through the admin API, and hands over to a new process in an upgrade.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"

	"go.uber.org/zap"

	"weir/proxy/inherit"
)

// serve is the edge node.
func serve(ctx context.Context, in invocation) (err error) {
	c := newConfig("weir")
	c.release = in.version
	if c.estate, err = inherit.Claim(); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			c.estate.Serving(err)
		}
	}()
	if err := c.parse(in.args); errors.Is(err, errUsage) {
		c.mistakes = err // newNode reports it with all others
	} else if err != nil {
		return err
	}
	if c.version {
		fmt.Fprintln(in.stdout, versionLine(in.version))
		return nil
	}
	idle := c.untouched()
	if idle && terminal(in.stderr) {
		fmt.Fprint(in.stderr, firstSteps)
		return nil
	}
	c.again = func() (*config, error) { next := newConfig("weir"); return next, next.parse(in.args) }
	log, level := c.logger(in.stderr)
	if idle {
		log.Warn("nothing is configured: begin with weir -origin rtsp://HOST, with weir demo, or with weir -h")
	}
	if strays := c.strays(os.Environ()); len(strays) > 0 {
		log.Warn("no flag is named as these variables are", zap.Strings("environment", strays))
	}
	c.warn(log)
	n, err := newNode(c, log, level)
	if err != nil {
		return err
	}
	return n.run(ctx, in.signals)
}

// firstSteps is for a person who types weir and nothing else.
const firstSteps = `weir stands between viewers and origin servers. Begin with one of these:

  weir demo                              see it all on this machine
  weir -origin rtsp://10.0.0.1:554       your camera or media server
  weir -origin http://10.0.0.1           your HLS, DASH or files, cached
  weir -h                                the most important flags
`

// edgeManual is the manual of the edge.
func edgeManual(fs *flag.FlagSet) manual {
	return newManual(fs, "weir [flags]", `Stands between viewers and origins, for example:

  weir -origin rtsp://10.0.0.1:554

Every flag can stand in the environment (WEIR_SPLITTER_LINGER=20s) or in -config.`)
}
