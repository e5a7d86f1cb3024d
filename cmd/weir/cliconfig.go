package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"go.uber.org/zap"
)

// A commonConfig holds the flags of an edge or an agent, and records where their values came from.
type commonConfig struct {
	fs                  *flag.FlagSet
	logLevel, logFormat string
	release             string        // version of the program
	manual              func() manual // returns the command's help

	given []string // flags set on the command line
	fileReading
}

// newCommonConfig declares -config and the log flags in a new flag set.
func newCommonConfig(name string) *commonConfig {
	c := &commonConfig{fs: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.fs.SetOutput(io.Discard) // main prints the errors
	c.fs.StringVar(&c.logLevel, "log.level", "info", "`debug|info|warn|error`: the least important messages to log. debug has a line for each viewer that leaves")
	c.fs.StringVar(&c.logFormat, "log.format", "", "`console|json`: how messages are written. Empty: console on a terminal, otherwise json")
	c.fs.String("config", "", "`file` in YAML with the flags' names as keys. The command line and the environment win over it")
	return c
}

// validateLog checks the log flags.
func (c *commonConfig) validateLog() error {
	var errs []error
	if _, err := zap.ParseAtomicLevel(c.logLevel); err != nil {
		errs = append(errs, fmt.Errorf("-log.level: %w", err))
	}
	if f := c.logFormat; f != "" && f != "console" && f != "json" {
		errs = append(errs, fmt.Errorf("-log.format %q: must be console or json", f))
	}
	return errors.Join(errs...)
}

// set changes a flag's default.
func (c *commonConfig) set(name, value string) {
	if err := c.fs.Set(name, value); err != nil {
		panic(fmt.Sprintf("BUG: default of -%s: %v", name, err))
	}
	c.fs.Lookup(name).DefValue = value
}

// parse reads the command line, then the environment (WEIR_SPLITTER_LINGER for
// -splitter.linger), then the file; what comes first wins.
func (c *commonConfig) parse(args []string) error {
	rest, err := readFlags(c.fs, args)
	if help, ok := errors.AsType[errHelp](err); ok {
		return helpWanted{manual: c.manual(), topic: help.topic}
	}
	c.given = setFlags(c.fs)
	if len(rest) > 0 {
		err = errors.Join(err, fmt.Errorf("%q is not a flag", rest[0]))
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", err, errUsage)
	}
	if err = readEnv(c.fs); err == nil {
		err = c.readFile(c.fs, false)
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", err, errUsage)
	}
	return nil
}

// envName is what a flag is called in the environment.
func envName(flag string) string {
	return "WEIR_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(flag))
}

// warn tells of what stands in -config in vain.
func (c *commonConfig) warn(log *zap.Logger) {
	if len(c.passedOver) > 0 {
		log.Warn("not all of the configuration file counts", zap.Strings("passed_over", c.passedOver))
	}
}

// strays are the variables of an environment that look like flags and are none. Those
// that Kubernetes sets for a service named weir are not meant as such.
func (c *commonConfig) strays(environ []string) (names []string) {
	known := map[string]bool{}
	c.fs.VisitAll(func(f *flag.Flag) { known[envName(f.Name)] = true })
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, "WEIR_") && !known[name] && !strings.HasPrefix(name, "WEIR_SERVICE_") && !strings.HasPrefix(name, "WEIR_PORT") {
			names = append(names, name)
		}
	}
	return names
}

// only returns some of the flags, for the manual of a command that shares the edge's.
func (c *commonConfig) only(names ...string) *flag.FlagSet {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	for _, name := range names {
		f := c.fs.Lookup(name)
		fs.Var(f.Value, name, f.Usage)
	}
	return fs
}

// source is where the value of a flag comes from; "" for its default.
func (c *commonConfig) source(name string) string {
	if slices.Contains(c.given, name) {
		return "command line"
	}
	if os.Getenv(envName(name)) != "" {
		return envName(name)
	}
	for _, s := range c.settings {
		if s.name == name {
			return fmt.Sprintf("%s, line %d", c.fs.Lookup("config").Value, s.values[0].line)
		}
	}
	return ""
}
