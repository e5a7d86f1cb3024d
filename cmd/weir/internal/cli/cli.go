// Package cli is what weir's commands share: flags from the command line, the environment and a YAML file, help
// texts, logging, and tables for the terminal.
package cli

import (
	"errors"
	"io"
	"os"
	"runtime/debug"
)

// An invocation is what a command is given.
type Invocation struct {
	Args           []string
	Signals        <-chan os.Signal
	Stdout, Stderr io.Writer
	Version        string // of the program
}

// errUsage is wrapped by errors of a command line that cannot be read.
var ErrUsage = errors.New("-h tells the flags")

// errTwice says that a second signal came: everything ends at once.
var ErrAborted = errors.New("second signal")

// versionLine returns the output of weir version: the release, the commit and the Go version.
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
