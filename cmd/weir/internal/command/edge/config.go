package edge

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"weir/admission"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/cmd/weir/internal/node/channellist"
	"weir/cmd/weir/internal/node/state"
	"weir/cmd/weir/internal/node/webhook"
	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/monitor/access"
	"weir/proxy/server/admin"
	"weir/proxy/server/cluster"
	"weir/proxy/server/front"
	"weir/proxy/sys/host"
	"weir/proxy/sys/inherit"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/roster"
	"weir/splitter"
)

// Config holds the flags of an edge.
type Config struct {
	*cli.FlagConfig
	Front        *front.Options
	Admission    *admission.Options
	admin        *admin.Options
	Origins      *origin.Options
	lists        *channellist.Options
	cluster      *cluster.Options
	vod          *splitter.VODOptions
	access       *access.Options
	webhooks     *webhook.Options
	rules        *httprule.Set
	modeBuilders map[string]modeBuilder
	customModes  cli.Modes

	mode            string
	printVersion    bool
	watch           bool
	sourceFile      string
	originOptional  bool
	public          api.PublicAddress
	redirect        roster.URLs
	hasDefaultStore bool                                        // false for the demo
	inherited       *inherit.State                              // sockets and state that survive an upgrade
	parseErr        error                                       // from Parse; New reports it with the other errors
	reread          func() (*Config, error)                     // reads the configuration again; nil if it cannot
	isolated        map[*cli.ConfigEntry][]flagValidationResult // memoizes lineOfValue
}

// NewConfig declares the flags of an edge with only the built-in modes.
func NewConfig(name string) *Config { return NewCustomConfig(name, nil) }

// NewCustomConfig declares the flags of an edge, and those of further modes.
func NewCustomConfig(name string, custom cli.Modes) *Config {
	common := cli.NewFlagConfig(name)
	fs := common.Flags
	c := &Config{
		FlagConfig: common, Front: front.Flags(fs), Admission: admission.Flags(fs), admin: admin.Flags(fs),
		Origins: origin.Flags(fs), cluster: cluster.Flags(fs), vod: splitter.VODFlags(fs),
		access: access.Flags(fs), webhooks: webhook.Flags(fs),
		lists: channellist.Flags(fs), rules: httprule.Flags(fs), customModes: custom,
		isolated: map[*cli.ConfigEntry][]flagValidationResult{},
	}
	c.Front.Declare(fs, splitter.Listeners())
	c.modeBuilders = declareModes(fs, custom)
	fs.StringVar(&c.mode, "mode", strings.Join(defaultModes, ","),
		"comma-separated `modes`, tried in order until one handles the request")
	fs.StringVar(&c.sourceFile, "source-file", "", "`file` that stores the sources added through the "+
		"admin API, passwords included; pushes, ladders, bans, keys and revocations go to FILE.pushes and so on. "+
		"Each edge needs its own. The default is in systemd's state directory, or else below $XDG_STATE_HOME/weir. "+
		"An explicitly empty value keeps nothing")
	fs.Var(&c.public, "front.public-address", "`HOST` in the links, keys and embed codes of the dashboard and the "+
		"admin API, or behind a reverse proxy a URL such as https://example.com/video. The default is the name in "+
		"the certificate")
	fs.Var(&c.redirect, "cluster.redirect", "`URL` at which viewers reach this edge itself, such as "+
		"https://edge2.example.com; repeatable, once per scheme. An edge that is full, overloaded or draining then "+
		"redirects new viewers to one with room. RTSP defaults to the same host and the ports of -rtsp and -rtsps")
	fs.BoolVar(&c.originOptional, "origin.optional", false,
		"be ready without any origin or source, for a cluster whose sources all come through the admin API")
	fs.BoolVar(&c.watch, "config.watch", false,
		"reload the configuration when the -config file changes, or a file that it refers to with ${file:PATH}")
	fs.BoolVar(&c.printVersion, "version", false, "print the version and exit")
	c.Schemas = structuredFlags(fs)
	c.Help = func() cli.CommandHelp { return Help(fs) }
	return c
}

// isEmpty reports whether no flag was given anywhere.
func (c *Config) isEmpty() bool {
	touched := c.parseErr != nil
	c.Flags.Visit(func(*flag.Flag) { touched = true })
	return !touched
}

// validate returns all flag errors together. It skips each mode's own flags, which are checked when that mode is built.
func (c *Config) validate() error {
	c.setLocalPaths()
	errs := []error{
		c.Front.Validate(), c.Admission.Validate(), c.Origins.Validate(), c.cluster.Validate(), c.vod.Validate(),
		c.access.Validate(), c.webhooks.Validate(), c.lists.Validate(), c.validateSourceFile(),
		c.ValidateEnv(os.Environ()), c.rules.Validate(), c.validateCredentialRules(), c.validatePassphrasePaths(),
		splitter.CheckLadders(c.Flags, c.Origins.Sources),
		splitter.CheckTimeshift(c.Flags, c.Origins.Sources, c.lists.Limited()),
	}
	if len(c.modeChain()) == 0 {
		errs = append(errs, errors.New("-mode is empty: name at least one mode"))
	}
	if !slices.Contains(c.modeChain(), "splitter") {
		if paths := c.Origins.NonRelayableSources(); len(paths) > 0 {
			errs = append(errs, fmt.Errorf("-source %s: a non-RTSP source needs splitter in -mode", paths[0]))
		}
		if c.Origins.HasRTMPOrigin() {
			errs = append(errs, errors.New("-origin: an RTMP origin needs splitter in -mode"))
		}
	}
	if splitter.ForwardsPublishers(c.Flags) && !c.Origins.HasRTMPOrigin() && c.cluster.Off() {
		errs = append(errs, errors.New("-publish: #origin needs an -origin with rtmp:// or rtmps://"))
	}
	if len(*c.lists) > 0 && !slices.Contains(c.modeChain(), "splitter") {
		errs = append(errs, errors.New("-m3u needs splitter in -mode"))
	}
	for _, name := range []string{"abr", "timeshift", "timeshift.dir"} {
		if c.Flags.Lookup(name).Value.String() != "" && !slices.Contains(c.modeChain(), "splitter") {
			errs = append(errs, fmt.Errorf("-%s needs splitter in -mode", name))
		}
	}
	for _, l := range c.Front.Protocols {
		if l.Addr != "" && !slices.Contains(c.modeChain(), "splitter") {
			errs = append(errs, fmt.Errorf("-%s needs splitter in -mode", l.Name))
		}
	}
	if len(c.redirect) > 0 && c.cluster.KeyFile == "" {
		errs = append(errs, errors.New("-cluster.redirect needs -cluster.listen and -cluster.key-file"))
	}
	if c.watch && c.Flags.Lookup("config").Value.String() == "" {
		errs = append(errs, errors.New("-config.watch needs -config"))
	}
	// The relay takes every RTSP connection, and would let a client watch that is authorized only to publish.
	if i := slices.Index(c.modeChain(), "splitter"); c.canPublish() &&
		(i < 0 || slices.Contains(c.modeChain()[:i], "passthrough")) {
		errs = append(errs, errors.New("-publish needs splitter in -mode, before any passthrough"))
	}
	errs = append(errs, c.ValidateLog())
	for _, m := range c.modeChain() {
		if c.modeBuilders[m] == nil {
			errs = append(errs, fmt.Errorf("-mode %s: unknown mode %q (valid modes: %s)", c.mode, m,
				strings.Join(slices.Concat(defaultModes, slices.Sorted(maps.Keys(c.customModes))), ", ")))
		}
	}
	return errors.Join(errs...)
}

// setLocalPaths lets an absolute path in -vod mean a local one if there can be no HTTP origin.
func (c *Config) setLocalPaths() {
	c.vod.Exports = c.Flags.Lookup("timeshift.export").Value.String()
	// The agents of a cluster may announce HTTP origins.
	c.vod.LocalPaths = c.cluster.Off() && !slices.ContainsFunc(c.Origins.Origins, func(url string) bool {
		return strings.Contains(strings.ToLower(url), "http")
	})
}

// validateSourceFile checks the files of -source-file that an operator may edit.
func (c *Config) validateSourceFile() error {
	var errs []error
	for _, f := range state.TextFiles {
		_, err := state.At(c.sourceFile).Read(f, ownEntries{}.decode)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// canPublish reports whether any path accepts publishers.
func (c *Config) canPublish() bool { return c.Flags.Lookup("publish").Value.String() != "" }

// modeChain returns the modes in -mode, in order and without duplicates.
func (c *Config) modeChain() []string {
	var l []string
	for m := range strings.SplitSeq(c.mode, ",") {
		if m = strings.TrimSpace(m); m != "" && !slices.Contains(l, m) {
			l = append(l, m)
		}
	}
	return l
}

// EmbedCluster sets [cluster.Options.IsEmbedded].
func (c *Config) EmbedCluster() { c.cluster.IsEmbedded = true }

// customChain returns the custom modes in -mode.
func (c *Config) customChain() []string {
	return slices.DeleteFunc(c.modeChain(), func(m string) bool { return c.customModes[m] == nil })
}

// hasOnlyCustomModes reports whether -mode lacks the built-in modes, which are known to need an origin or a source.
func (c *Config) hasOnlyCustomModes() bool { return slices.Equal(c.customChain(), c.modeChain()) }

// memoryBudget returns -cache.memory, but at most half of the machine's or the container's memory.
func (c *Config) memoryBudget() proxy.Bytes {
	budget := *c.Flags.Lookup("cache.memory").Value.(*proxy.Bytes)
	if machine := host.Memory(); machine > 0 {
		return min(budget, proxy.Bytes(machine/2))
	}
	return budget
}

// expectsAPISources reports whether the first source may come through the admin API, so that the edge needs none.
func (c *Config) expectsAPISources() bool {
	return c.sourceFile != "" || c.originOptional
}
