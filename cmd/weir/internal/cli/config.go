package cli

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.uber.org/zap"
)

// A FlagConfig holds the flags of an edge or an agent, and records where their values came from.
type FlagConfig struct {
	Flags               *flag.FlagSet
	LogLevel, logFormat string
	Version             string             // version of the program
	Help                func() CommandHelp // returns the command's help

	onCommandLine []string // flags set on the command line
	parsedConfigFile
}

// NewFlagConfig declares -config and the log flags in a new flag set.
func NewFlagConfig(name string) *FlagConfig {
	c := &FlagConfig{Flags: flag.NewFlagSet(name, flag.ContinueOnError)}
	c.Flags.SetOutput(io.Discard) // main prints the errors
	c.Flags.StringVar(&c.LogLevel, "log.level", "info",
		"`debug|info|warn|error`: minimum log level. At debug, an edge logs every viewer that leaves")
	c.Flags.StringVar(&c.logFormat, "log.format", "",
		"`console|json`: log format. If empty, console on a terminal and json otherwise")
	c.Flags.String("config", "",
		"YAML configuration `file` with flag names as keys. The command line and the environment override it")
	return c
}

// ValidateLog checks the log flags.
func (c *FlagConfig) ValidateLog() error {
	var errs []error
	if _, err := zap.ParseAtomicLevel(c.LogLevel); err != nil {
		errs = append(errs, fmt.Errorf("-log.level: %w", err))
	}
	if f := c.logFormat; f != "" && f != "console" && f != "json" {
		errs = append(errs, fmt.Errorf("-log.format %q: must be console or json", f))
	}
	return errors.Join(errs...)
}

// SetDefault changes the default of a flag.
func (c *FlagConfig) SetDefault(name, value string) {
	if err := c.Flags.Set(name, value); err != nil {
		panic(fmt.Sprintf("BUG: default of -%s: %v", name, err))
	}
	c.Flags.Lookup(name).DefValue = value
}

// Parse reads the command line, the environment (WEIR_SPLITTER_LINGER for -splitter.linger) and the configuration file,
// in that order of precedence.
func (c *FlagConfig) Parse(args []string) error {
	rest, err := ParseArgs(c.Flags, args)
	if help, ok := errors.AsType[HelpFlagError](err); ok {
		return HelpRequestError{CommandHelp: c.Help(), Topic: help.topic}
	}
	c.onCommandLine = setFlags(c.Flags)
	if len(rest) > 0 {
		err = errors.Join(err, fmt.Errorf("%q is not a flag%s", rest[0], ConfigHint(rest[0])))
	}
	if err == nil {
		err = readEnv(c.Flags)
	}
	if err == nil {
		err = c.readFile(c.Flags, false)
	}
	return UsageError(err)
}

// ConfigHint returns the end of an error message about a stray argument that looks like a configuration file, or "".
func ConfigHint(arg string) string {
	if !strings.HasSuffix(arg, ".yaml") && !strings.HasSuffix(arg, ".yml") {
		return ""
	}
	return DidYouMean([]string{"-config " + arg})
}

// envName returns the name of a flag's environment variable.
func envName(flag string) string {
	return "WEIR_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(flag))
}

// WarnIgnored logs the parts of the configuration file that have no effect.
func (c *FlagConfig) WarnIgnored(log *zap.Logger) {
	if len(c.Ignored) > 0 {
		log.Warn("parts of the configuration file are ignored", zap.Strings("passed_over", c.Ignored))
	}
}

// serviceLink matches the variables that Kubernetes sets for each Service in a pod's namespace.
var serviceLink = regexp.MustCompile(
	`^\w+_(SERVICE_(HOST|PORT\w*)=|PORT_\d+_(TCP|UDP|SCTP)\w*=|PORT=(tcp|udp|sctp)://)`)

// UnknownEnvVars returns the WEIR_ variables in environ that match no flag. It skips empty ones, those that the
// configuration file refers to, and those that Kubernetes sets for Services with names such as weir or weir-admin.
func (c *FlagConfig) UnknownEnvVars(environ []string) (names []string) {
	known := slices.Concat(c.envNames(), c.variables)
	for _, e := range environ {
		name, value, _ := strings.Cut(e, "=")
		isSet := strings.HasPrefix(name, "WEIR_") && value != ""
		if isSet && !slices.Contains(known, name) && !serviceLink.MatchString(e) {
			names = append(names, name)
		}
	}
	return names
}

func (c *FlagConfig) envNames() (names []string) {
	for _, name := range flagNames(c.Flags) {
		names = append(names, envName(name))
	}
	return names
}

// accessVariable matches the variables of the flags that protect an edge. No other command has such a flag of its own.
var accessVariable = regexp.MustCompile(`^WEIR_(ADMISSION_|ADMIN_|TLS_|RULE)`)

// ValidateEnv rejects the unknown variables in environ that are renamed, or may be meant to protect the edge.
func (c *FlagConfig) ValidateEnv(environ []string) error {
	errs := []error{c.RejectRenamedEnv(environ)}
	for _, name := range c.UnknownEnvVars(environ) {
		if findRenamed(name) != "" {
			continue
		}
		if strings.HasPrefix(name, "WEIR_FRONT_") {
			errs = append(errs, fmt.Errorf("the environment variable %s matches no flag; CHANGELOG.md lists the "+
				"flags that have been renamed", name))
		}
		if accessVariable.MatchString(name) {
			errs = append(errs, fmt.Errorf("the environment variable %s matches no flag; correct or unset it%s", name,
				DidYouMean(Suggest(name, c.envNames()))))
		}
	}
	return errors.Join(errs...)
}

// Subset returns a flag set with only the named flags. A command that accepts all of an edge's flags uses it to list
// only the relevant ones in its help.
func (c *FlagConfig) Subset(names ...string) *flag.FlagSet {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	for _, name := range names {
		f := c.Flags.Lookup(name)
		fs.Var(f.Value, name, f.Usage)
	}
	return fs
}

// Source describes where a flag's value comes from. It returns "" for the default.
func (c *FlagConfig) Source(name string) string {
	if by := c.overriddenBy(name); by != "" {
		return by
	}
	for _, s := range c.Settings {
		if s.Name == name {
			return fmt.Sprintf("%s, line %d", c.Flags.Lookup("config").Value, s.Values[0].Line)
		}
	}
	return ""
}

// IsFromFile reports whether the configuration file decides a flag's value, if it has the flag.
func (c *FlagConfig) IsFromFile(name string) bool { return c.overriddenBy(name) == "" }

// TextsInFile returns the values that the configuration file has set a flag to.
func (c *FlagConfig) TextsInFile(name string) (texts []string) {
	for _, s := range c.Settings {
		if s.Name == name && c.IsFromFile(name) {
			for _, v := range s.Values {
				texts = append(texts, v.Text)
			}
		}
	}
	return texts
}

const commandLine = "command line"

// overriddenBy returns commandLine or the environment variable that sets a flag, or "" if neither does.
func (c *FlagConfig) overriddenBy(name string) string {
	if slices.Contains(c.onCommandLine, name) {
		return commandLine
	}
	if os.Getenv(envName(name)) != "" {
		return envName(name)
	}
	return ""
}

// Hidden describes each value of the configuration file that the command line or the environment replaces.
func (c *FlagConfig) Hidden() (warnings []string) {
	for _, s := range c.Settings {
		by, f := c.overriddenBy(s.Name), c.Flags.Lookup(s.Name)
		if by == "" || f == nil {
			continue
		}
		if first := s.Values[0]; len(s.Values) == 1 && (first.isNull || first.Text == f.Value.String()) {
			continue
		}
		if by == commandLine {
			by = "the " + by
		}
		warnings = append(warnings, fmt.Sprintf("%s, line %d: %s has no effect, because %s sets it",
			c.Flags.Lookup("config").Value, s.Values[0].Line, s.Name, by))
	}
	return warnings
}
