package cmdline

import (
	"cmp"
	"context"
	"fmt"
	"runtime/debug"

	"weir/cmd/weir/internal/cli"
)

// programVersion returns the version from the linker or else, as after go install, the tag or pseudo-version that Go
// recorded.
func programVersion(version string) string {
	recorded := ""
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "(devel)" {
		recorded = info.Main.Version
	}
	return cmp.Or(version, recorded, "dev")
}

// versionCommand runs weir version.
func versionCommand(_ context.Context, in cli.CommandInvocation) error {
	if _, err := cli.ParseOperands(in, "weir version",
		"Prints the version, the commit and the Go version."); err != nil {
		return err
	}
	_, err := fmt.Fprintln(in.Stdout, cli.VersionLine(in.Version))
	return err
}
