// Package tools implements the commands check, group, load, passwd, sign and warm.
package tools

import (
	"context"
	"errors"
	"flag"
	"fmt"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy/server/admin"
)

// CheckCommand runs weir check, the health check for containers and keepalived. Every failure exits with 1, because
// Docker reserves 2.
func CheckCommand(ctx context.Context, in cli.CommandInvocation) error {
	err := checkReadiness(ctx, in)
	if errors.Is(err, cli.ErrUsage) {
		return errors.New(err.Error())
	}
	return err
}

// checkReadiness accepts all flags of an edge, so that it can share the edge's environment and configuration file,
// but uses only those of the admin API. Errors in the file are warnings: a half-edited file must not take a healthy
// edge out of rotation.
func checkReadiness(ctx context.Context, in cli.CommandInvocation) error {
	fs := flag.NewFlagSet("weir check", flag.ContinueOnError)
	api := admin.ClientFlags(fs)
	edge.NewCustomConfig("weir", in.CustomModes).Flags.VisitAll(func(f *flag.Flag) {
		if fs.Lookup(f.Name) == nil && f.Name != "config" {
			fs.Var(ignoredFlag(cli.IsBoolFlag(f)), f.Name, "")
		}
	})
	err := cli.ParseCommand(fs, in, "[flags]", "Checks whether a running edge or agent is ready, as a health check "+
		"for Docker or keepalived. The exit code is 0 or 1.")
	if fileErr, ok := errors.AsType[cli.ConfigFileError](err); ok {
		fmt.Fprintf(in.Stderr, "weir: warning: %v\n", fileErr)
		cli.SalvageFile(fs)
	} else if err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is not a flag (%w)", fs.Arg(0), cli.ErrUsage)
	}
	if err := admin.Check(ctx, api.Addr, api.Token); err != nil {
		return err
	}
	fmt.Fprintln(in.Stdout, "ready")
	return nil
}

// An ignoredFlag is a flag.Value that accepts and discards any value. The underlying bool says whether it stands in for
// a boolean flag.
type ignoredFlag bool

// Set implements flag.Value.
func (ignoredFlag) Set(string) error { return nil }

// String implements flag.Value.
func (ignoredFlag) String() string { return "" }

// IsBoolFlag reports to the flag parser whether the flag can stand without a value.
func (f ignoredFlag) IsBoolFlag() bool { return bool(f) }
