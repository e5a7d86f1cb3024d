package ctl

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/admin"
)

// upgradeTimeout exceeds the time that an edge waits for its new process.
const upgradeTimeout = 2 * time.Minute

// UpgradeCommand runs weir upgrade, which replaces a running edge with a new process.
func UpgradeCommand(ctx context.Context, in cli.Invocation) error {
	fs := flag.NewFlagSet("weir upgrade", flag.ContinueOnError)
	client := &adminClient{admin.Flags(fs), upgradeTimeout}
	if err := cli.ParseCommand(fs, in, "[flags]", `Starts the program of a running node anew, with its command line, and has the new process take its place. Nobody is cut: the old process ends with its last viewer.

It is for a new version, and for changes that a reload does not take over. If the new process does not serve, the old one goes on, and the reason is told. SIGUSR2 to the node does the same.`); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is no flag (%w)", fs.Arg(0), cli.ErrUsage)
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	var s struct{ PID int }
	if err := client.do(ctx, adminRequest{method: http.MethodPost, path: "upgrade"}, &s); err != nil {
		return err
	}
	_, err := fmt.Fprintf(in.Stdout, "process %d serves; the old one ends with its last viewer\n", s.PID)
	return err
}
