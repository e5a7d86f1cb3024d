// Package cmdline runs weir's command line. It holds the command table and what is generated from it: help, the man
// page and shell completions.
package cmdline

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/agent"
	"weir/cmd/weir/internal/command/ctl"
	"weir/cmd/weir/internal/command/demo"
	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/command/tools"
)

// Exit codes.
const (
	exitOK      = 0
	exitFailed  = 1
	exitUsage   = 2
	exitAborted = 130 // a second signal ended the process
)

// Run runs the command in os.Args, and returns the exit code. version and custom may be empty.
func Run(version string, custom cli.Modes) int {
	if err := checkModes(custom); err != nil {
		fmt.Fprintf(os.Stderr, "weir: %v\n", err)
		return exitFailed
	}
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
	args, cmd := os.Args[1:], edge.Serve
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		name := args[0]
		if args, cmd = args[1:], commands()[name].run; cmd == nil {
			fmt.Fprintln(os.Stderr, "weir: "+unknownCommand(name))
			return exitUsage
		}
	}
	err := cmd(context.Background(), cli.CommandInvocation{
		Args: args, Signals: signals, Stdout: os.Stdout, Stderr: os.Stderr, Version: programVersion(version),
		CustomModes: custom,
	})
	if help, ok := errors.AsType[cli.HelpRequestError](err); ok {
		err = printHelp(os.Stdout, help, custom)
	}
	switch {
	case err == nil:
		return exitOK
	case errors.Is(err, cli.ErrAborted):
		return exitAborted
	}
	fmt.Fprintf(os.Stderr, "weir: %v\n", err)
	if errors.Is(err, cli.ErrUsage) {
		return exitUsage
	}
	return exitFailed
}

// A commandFunc is the entry point of the edge or of a subcommand.
type commandFunc func(context.Context, cli.CommandInvocation) error

// A command is a subcommand and its line in weir -h.
type command struct {
	run     commandFunc
	summary string
}

// commands returns the subcommands by name.
func commands() map[string]command {
	return map[string]command{
		"agent":      {agent.Command, "report an origin's health and load to the edges"},
		"alerts":     {ctl.AlertsCommand, "list the problems of a running edge"},
		"check":      {tools.CheckCommand, "health check: exit with 0 if a running node is ready, else 1"},
		"cluster":    {ctl.ClusterCommand, "list the edges and origin agents with their state and load"},
		"completion": {completionCommand, "print the completion script for bash, zsh or fish"},
		"config":     {edge.ConfigCommand, "print a sample configuration file, or check one with -test"},
		"demo":       {demo.Command, "run origins, an edge and viewers on this machine"},
		"drain":      {ctl.DrainCommand, "take a running edge out of its load balancer's rotation"},
		"explain":    {ctl.ExplainCommand, "say what a running edge would do with a URL, and why"},
		"group":      {tools.GroupCommand, "estimate the origin load of VOD delivery methods"},
		"help":       {helpCommand, "explain a command, a flag or a group of flags"},
		"load":       {tools.LoadCommand, "load-test a stream with many simulated viewers"},
		"man":        {manCommand, "print the man page"},
		"origins":    {ctl.OriginsCommand, "list origins and sources with their health, or drain one"},
		"passwd":     {tools.PasswdCommand, "hash a password for -admission.users"},
		"purge":      {ctl.PurgeCommand, "remove objects from the cache by URL, prefix or tag"},
		"reload":     {ctl.ReloadCommand, "make a running edge read its configuration again"},
		"sign":       {tools.SignCommand, "create a signed URL or token"},
		"streams":    {ctl.StreamsCommand, "list the streams with their state and viewers"},
		"tail":       {ctl.TailCommand, "follow the requests and failures of a running edge"},
		"upgrade":    {ctl.UpgradeCommand, "replace a running edge without disconnecting viewers"},
		"version":    {versionCommand, "print the version"},
		"viewers":    {ctl.ViewersCommand, "list, kick or ban viewers"},
		"warm":       {tools.WarmCommand, "preload URLs into the cache"},
	}
}

// commandNames returns the sorted names of the commands, joined by separator.
func commandNames(separator string) string {
	return strings.Join(slices.Sorted(maps.Keys(commands())), separator)
}

// unknownCommand returns the error message for an unknown command, with suggestions. It does not echo a URL, which may
// hold a password.
func unknownCommand(name string) string {
	if strings.Contains(name, "://") {
		return "a URL must follow a flag: weir -origin URL, or weir -source PATH=URL"
	}
	if hint := cli.ConfigHint(name); hint != "" {
		return fmt.Sprintf("unknown command %q%s", name, hint)
	}
	if near := cli.Suggest(name, slices.Sorted(maps.Keys(commands()))); len(near) > 0 {
		return fmt.Sprintf("unknown command %q%s", name, cli.DidYouMean(near))
	}
	return fmt.Sprintf("unknown command %q; the commands are %s, and weir without one runs an edge", name,
		commandNames(", "))
}
