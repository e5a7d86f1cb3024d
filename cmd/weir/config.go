package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"weir/admission"
	"weir/cache"
	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/access"
	"weir/proxy/admin"
	"weir/proxy/cluster"
	"weir/proxy/front"
	"weir/proxy/inherit"
	"weir/splitter"
)

// modes are the rungs there are. To add one: a folder, and a line here.
func modes() map[string]proxy.Register {
	return map[string]proxy.Register{
		"splitter":    splitter.Flags,
		"cache":       cache.Flags,
		"passthrough": passthrough.Flags,
	}
}

// defaultLadder is the ladder of all modes, in the order in which it makes sense.
var defaultLadder = []string{"splitter", "cache", "passthrough"}

// A config is all that flags, environment and file say.
type config struct {
	fs      *flag.FlagSet
	front   *front.Options
	gate    *admission.Options
	admin   *admin.Options
	origins *passthrough.OriginOptions
	cluster *cluster.Options
	titles  *splitter.VODOptions
	access  *access.Options
	builds  map[string]proxy.Build

	mode                string
	logLevel, logFormat string
	version             bool
	sourceFile          string
	savedSources        savedSources    // in sourceFile, once validate has read it
	estate              *inherit.Estate // of the process before this one, for the next one
	manual              func() manual
	mistakes            error                   // of the command line, for newNode
	given               []string                // flags of the command line
	fileReading                                 // of -config
	again               func() (*config, error) // reads all of it anew; nil where that is not to be
}

// newConfig declares the edge's flags.
func newConfig(name string) *config {
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	fs.SetOutput(io.Discard) // mistakes are reported once, by main
	c := &config{fs: fs, front: front.Flags(fs), gate: admission.Flags(fs), admin: admin.Flags(fs), origins: passthrough.OriginFlags(fs), cluster: cluster.Flags(fs), titles: splitter.VODFlags(fs), access: access.Flags(fs), builds: map[string]proxy.Build{}}
	for _, m := range slices.Sorted(maps.Keys(modes())) {
		c.builds[m] = modes()[m](fs)
	}
	fs.StringVar(&c.mode, "mode", strings.Join(defaultLadder, ","), "`modes` from left to right: the first that takes a request answers it")
	fs.StringVar(&c.sourceFile, "splitter.source-file", "", "`file` in which the node keeps sources that come by request (PUT /sources/PATH at -admin). It has their passwords. Each node needs its own. Empty: none are taken")
	fs.StringVar(&c.logLevel, "log.level", "info", "`debug|info|warn|error`: the least important messages to log. debug has a line for each viewer that leaves")
	fs.StringVar(&c.logFormat, "log.format", "", "`console|json`: how messages are written. Empty: console on a terminal, otherwise json")
	fs.BoolVar(&c.version, "version", false, "print the version, and end")
	fs.String("config", "", "`file` in YAML with the flags' names as keys. The command line and the environment win over it")
	c.manual = func() manual { return edgeManual(fs) }
	return c
}

// set changes a flag's default.
func (c *config) set(name, value string) {
	if err := c.fs.Set(name, value); err != nil {
		panic(fmt.Sprintf("BUG: default of -%s: %v", name, err))
	}
	c.fs.Lookup(name).DefValue = value
}

// parse reads the command line, then the environment (WEIR_SPLITTER_LINGER for
// -splitter.linger), then the file; what comes first wins.
func (c *config) parse(args []string) error {
	rest, err := readFlags(c.fs, args)
	if help, ok := errors.AsType[errHelp](err); ok {
		return helpWanted{c.manual(), help.topic}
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
func (c *config) warn(log *zap.Logger) {
	if len(c.passedOver) > 0 {
		log.Warn("not all of the configuration file counts", zap.Strings("passed_over", c.passedOver))
	}
}

// strays are the variables of an environment that look like flags and are none. Those
// that Kubernetes sets for a service named weir are not meant as such.
func (c *config) strays(environ []string) (names []string) {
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
func (c *config) only(names ...string) *flag.FlagSet {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	for _, name := range names {
		f := c.fs.Lookup(name)
		fs.Var(f.Value, name, f.Usage)
	}
	return fs
}

// untouched reports whether no flag was set, in any way.
func (c *config) untouched() bool {
	touched := c.mistakes != nil
	c.fs.Visit(func(*flag.Flag) { touched = true })
	return !touched
}

// validate reports all mistakes together, but for those of the modes, which
// their builds report.
func (c *config) validate() error {
	var err error
	c.savedSources, err = readSources(c.sourceFile)
	errs := []error{err, c.front.Validate(), c.gate.Validate(), c.origins.Validate(), c.cluster.Validate(), c.titles.Validate(), c.access.Validate()}
	if len(c.ladder()) == 0 {
		errs = append(errs, errors.New("-mode is empty: nobody would be answered"))
	}
	if paths := c.origins.OnlySplit(); len(paths) > 0 && !slices.Contains(c.ladder(), "splitter") {
		errs = append(errs, fmt.Errorf("-splitter.source %s: is no RTSP server, and needs splitter in -mode", paths[0]))
	}
	if _, err := zap.ParseAtomicLevel(c.logLevel); err != nil {
		errs = append(errs, fmt.Errorf("-log.level: %w", err))
	}
	if f := c.logFormat; f != "" && f != "console" && f != "json" {
		errs = append(errs, fmt.Errorf("-log.format %q: must be console or json", f))
	}
	for _, m := range c.ladder() {
		if c.builds[m] == nil {
			errs = append(errs, fmt.Errorf("-mode %s: there is no mode %q (there are: %s)", c.mode, m, strings.Join(defaultLadder, ", ")))
		}
	}
	return errors.Join(errs...)
}

// ladder is the modes in order.
func (c *config) ladder() []string {
	var l []string
	for m := range strings.SplitSeq(c.mode, ",") {
		if m = strings.TrimSpace(m); m != "" && !slices.Contains(l, m) {
			l = append(l, m)
		}
	}
	return l
}
