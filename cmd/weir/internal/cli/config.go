package cli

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
type CommonConfig struct {
	Fs                  *flag.FlagSet
	LogLevel, logFormat string
	Release             string        // version of the program
	Manual              func() Manual // returns the command's help

	given []string // flags set on the command line
	fileReading
}

// newCommonConfig declares -config and the log flags in a new flag set.
func NewCommonConfig(name string) *CommonConfig {
	c := &CommonConfig{Fs: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.Fs.SetOutput(io.Discard) // main prints the errors
	c.Fs.StringVar(&c.LogLevel, "log.level", "info", "`debug|info|warn|error`: the least important messages to log. debug has a line for each viewer that leaves")
	c.Fs.StringVar(&c.logFormat, "log.format", "", "`console|json`: how messages are written. Empty: console on a terminal, otherwise json")
	c.Fs.String("config", "", "`file` in YAML with the flags' names as keys. The command line and the environment win over it")
	return c
}

// validateLog checks the log flags.
func (c *CommonConfig) ValidateLog() error {
	var errs []error
	if _, err := zap.ParseAtomicLevel(c.LogLevel); err != nil {
		errs = append(errs, fmt.Errorf("-log.level: %w", err))
	}
	if f := c.logFormat; f != "" && f != "console" && f != "json" {
		errs = append(errs, fmt.Errorf("-log.format %q: must be console or json", f))
	}
	return errors.Join(errs...)
}

// set changes a flag's default.
func (c *CommonConfig) Set(name, value string) {
	if err := c.Fs.Set(name, value); err != nil {
		panic(fmt.Sprintf("BUG: default of -%s: %v", name, err))
	}
	c.Fs.Lookup(name).DefValue = value
}

// parse reads the command line, then the environment (WEIR_SPLITTER_LINGER for
// -splitter.linger), then the file; what comes first wins.
func (c *CommonConfig) Parse(args []string) error {
	rest, err := ReadFlags(c.Fs, args)
	if help, ok := errors.AsType[ErrHelp](err); ok {
		return HelpWanted{Manual: c.Manual(), Topic: help.topic}
	}
	c.given = setFlags(c.Fs)
	if len(rest) > 0 {
		err = errors.Join(err, fmt.Errorf("%q is not a flag", rest[0]))
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", err, ErrUsage)
	}
	if err = readEnv(c.Fs); err == nil {
		err = c.readFile(c.Fs, false)
	}
	if err != nil {
		return fmt.Errorf("%w (%w)", err, ErrUsage)
	}
	return nil
}

// envName is what a flag is called in the environment.
func envName(flag string) string {
	return "WEIR_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(flag))
}

// warn tells of what stands in -config in vain.
func (c *CommonConfig) Warn(log *zap.Logger) {
	if len(c.PassedOver) > 0 {
		log.Warn("not all of the configuration file counts", zap.Strings("passed_over", c.PassedOver))
	}
}

// strays are the variables of an environment that look like flags and are none. Those
// that Kubernetes sets for a service named weir are not meant as such.
func (c *CommonConfig) Strays(environ []string) (names []string) {
	known := map[string]bool{}
	c.Fs.VisitAll(func(f *flag.Flag) { known[envName(f.Name)] = true })
	for _, e := range environ {
		name, _, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, "WEIR_") && !known[name] && !strings.HasPrefix(name, "WEIR_SERVICE_") && !strings.HasPrefix(name, "WEIR_PORT") {
			names = append(names, name)
		}
	}
	return names
}

// only returns some of the flags, for the manual of a command that shares the edge's.
func (c *CommonConfig) Only(names ...string) *flag.FlagSet {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	for _, name := range names {
		f := c.Fs.Lookup(name)
		fs.Var(f.Value, name, f.Usage)
	}
	return fs
}

// source is where the value of a flag comes from; "" for its default.
func (c *CommonConfig) Source(name string) string {
	if slices.Contains(c.given, name) {
		return "command line"
	}
	if os.Getenv(envName(name)) != "" {
		return envName(name)
	}
	for _, s := range c.Settings {
		if s.Name == name {
			return fmt.Sprintf("%s, line %d", c.Fs.Lookup("config").Value, s.Values[0].Line)
		}
	}
	return ""
}
