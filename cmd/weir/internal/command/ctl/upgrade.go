package ctl

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/server/admin"
)

// upgradeTimeout limits the upgrade request to the admin API. It is longer than the time that the edge waits for its
// new process to start.
const upgradeTimeout = 2 * time.Minute

const upgradeText = `Replaces a running edge with a new process that has the same command line. No viewer
is disconnected: the old process exits after its last viewer leaves.

Use it for a new version, and for changes that a reload cannot apply. If the new
process fails to start, the old one keeps serving and the error is printed.
SIGUSR2 has the same effect.`

// UpgradeCommand runs weir upgrade, which replaces a running edge with a new process.
func UpgradeCommand(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir upgrade", flag.ContinueOnError)
	b := &listCommand{adminClient: &adminClient{admin.ClientFlags(fs), upgradeTimeout}, in: in}
	if err := b.parse(fs, upgradeText); err != nil {
		return err
	}
	ctx, stop := cli.CancelOnSignal(ctx, in.Signals)
	defer stop()
	var s struct{ PID int }
	if err := b.do(ctx, adminRequest{method: http.MethodPost, path: "upgrade"}, &s); err != nil {
		return err
	}
	_, err := fmt.Fprintf(in.Stdout, "process %d serves; the old one exits after its last viewer leaves\n", s.PID)
	return err
}
