// Package cli holds the code that weir's commands share. It reads flags from the command line, the environment and a
// YAML file, and provides help texts, logging and tables for the terminal.
package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"

	"weir/proxy"
)

// A CommandInvocation is the input and output of one run of a command.
type CommandInvocation struct {
	Args           []string
	Signals        <-chan os.Signal
	Stdout, Stderr io.Writer
	Version        string // the program's version
	CustomModes    Modes  // those that this build adds
}

// Modes holds modes by their names in -mode.
type Modes = map[string]proxy.ModeRegistrar

// ErrUsage is wrapped by errors in the command line, the environment or the configuration file.
var ErrUsage = errors.New("see weir -h")

// UsageError wraps err and ErrUsage. It returns nil for nil.
func UsageError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w (%w)", err, ErrUsage)
}

// ErrAborted reports that a second signal ended the process without waiting for the drain.
var ErrAborted = errors.New("aborted by a second signal")

// VersionLine returns the output of weir version: the release, the commit and the Go version.
func VersionLine(release string) string {
	line := "weir " + release
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return line
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" {
			line += " " + s.Value
		}
	}
	return line + " " + info.GoVersion
}
