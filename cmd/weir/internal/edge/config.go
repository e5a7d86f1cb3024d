package edge

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/admission"
	"weir/cache"
	"weir/cmd/weir/internal/cli"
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
type Config struct {
	*cli.CommonConfig
	Front   *front.Options
	Gate    *admission.Options
	admin   *admin.Options
	Origins *passthrough.OriginOptions
	cluster *cluster.Options
	titles  *splitter.VODOptions
	access  *access.Options
	builds  map[string]proxy.Build

	mode         string
	version      bool
	sourceFile   string
	savedSources savedSources             // in sourceFile, once validate has read it
	estate       *inherit.State           // of the process before this one, for the next one
	mistakes     error                    // of the command line, for newNode
	again        func() (*Config, error)  // reads all of it anew; nil where that is not to be
	isolated     map[*cli.Setting][]alone // memoizes lineOfValue
}

// newConfig declares the edge's flags.
func NewConfig(name string) *Config {
	common := cli.NewCommonConfig(name)
	fs := common.Fs
	c := &Config{CommonConfig: common, Front: front.Flags(fs), Gate: admission.Flags(fs), admin: admin.Flags(fs), Origins: passthrough.OriginFlags(fs), cluster: cluster.Flags(fs), titles: splitter.VODFlags(fs), access: access.Flags(fs), builds: map[string]proxy.Build{}}
	for _, m := range slices.Sorted(maps.Keys(modes())) {
		c.builds[m] = modes()[m](fs)
	}
	fs.StringVar(&c.mode, "mode", strings.Join(defaultLadder, ","), "`modes` from left to right: the first that takes a request answers it")
	fs.StringVar(&c.sourceFile, "splitter.source-file", "", "`file` in which the node keeps sources that come by request (PUT /sources/PATH at -admin). It has their passwords. Each node needs its own. Empty: none are taken")
	fs.BoolVar(&c.version, "version", false, "print the version, and end")
	c.Manual = func() cli.Manual { return EdgeManual(fs) }
	return c
}

// untouched reports whether no flag was set, in any way.
func (c *Config) untouched() bool {
	touched := c.mistakes != nil
	c.Fs.Visit(func(*flag.Flag) { touched = true })
	return !touched
}

// validate reports all mistakes together, but for those of the modes, which
// their builds report.
func (c *Config) validate() error {
	var err error
	c.savedSources, err = readSources(c.sourceFile)
	errs := []error{err, c.Front.Validate(), c.Gate.Validate(), c.Origins.Validate(), c.cluster.Validate(), c.titles.Validate(), c.access.Validate()}
	if len(c.ladder()) == 0 {
		errs = append(errs, errors.New("-mode is empty: nobody would be answered"))
	}
	if paths := c.Origins.NonRelayableSources(); len(paths) > 0 && !slices.Contains(c.ladder(), "splitter") {
		errs = append(errs, fmt.Errorf("-splitter.source %s: is no RTSP server, and needs splitter in -mode", paths[0]))
	}
	errs = append(errs, c.ValidateLog())
	for _, m := range c.ladder() {
		if c.builds[m] == nil {
			errs = append(errs, fmt.Errorf("-mode %s: there is no mode %q (there are: %s)", c.mode, m, strings.Join(defaultLadder, ", ")))
		}
	}
	return errors.Join(errs...)
}

// ladder is the modes in order.
func (c *Config) ladder() []string {
	var l []string
	for m := range strings.SplitSeq(c.mode, ",") {
		if m = strings.TrimSpace(m); m != "" && !slices.Contains(l, m) {
			l = append(l, m)
		}
	}
	return l
}
