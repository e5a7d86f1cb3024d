package channellist

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/text/encoding/charmap"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/sys/host"
)

// Options holds the values of -m3u, each PATH=URL#option,option. They are stored unparsed, because package flag would
// print a rejected value with its credentials.
type Options []string

// Flags registers -m3u in fs.
func Flags(fs *flag.FlagSet) *Options {
	o := new(Options)
	fs.Var(o, "m3u", "M3U channel list as `PATH=URL` or PATH=FILE, such as /tv=http://tv.example/list.m3u; "+
		"repeatable. Each channel becomes a stream below PATH. "+o.Options().Usage())
	return o
}

// Options implements [pathrule.Flag].
func (*Options) Options() pathrule.Options { return new(listConfig).options() }

// Set implements [flag.Value]. An environment variable may hold several lists, one per line.
func (o *Options) Set(s string) error {
	for line := range strings.Lines(s) {
		if line = strings.TrimSpace(line); line != "" {
			*o = append(*o, line)
		}
	}
	return nil
}

// String implements [flag.Value]. It omits credentials.
func (o *Options) String() string {
	var shown []string
	if o != nil {
		for _, raw := range *o {
			c, _ := parseConfig(raw)
			shown = append(shown, c.String())
		}
	}
	return strings.Join(shown, " ")
}

// Validate returns all errors, without credentials. It checks that files exist, but fetches nothing.
func (o Options) Validate() error {
	var errs []error
	seen := map[string]bool{}
	for _, raw := range o {
		c, err := parseConfig(raw)
		switch {
		case err != nil:
		case seen[c.path]:
			err = errors.New("the path is given twice")
		case c.file != "":
			_, err = statFile(c.file)
		}
		if seen[c.path] = true; err != nil {
			errs = append(errs, fmt.Errorf("-m3u %s: %w", c, err))
		}
	}
	return errors.Join(errs...)
}

// MayHave reports whether a list may have a channel at path, or below a path that ends in "/*".
func (o Options) MayHave(path string) bool {
	return slices.ContainsFunc(o, func(raw string) bool {
		c, _ := parseConfig(raw)
		_, isBelowWildcard := pathrule.Glob(path).Match(c.path)
		return isBelowWildcard || strings.HasPrefix(path, strings.TrimSuffix(c.path, "/")+"/")
	})
}

// Limited returns the paths of the lists that have the option max.
func (o Options) Limited() (paths []string) {
	for _, raw := range o {
		if c, _ := parseConfig(raw); c.maxPulls > 0 {
			paths = append(paths, c.path)
		}
	}
	return paths
}

func statFile(name string) (os.FileInfo, error) {
	info, err := os.Stat(name)
	if err == nil && !info.Mode().IsRegular() {
		return nil, errors.New("not a file") // reading a pipe or a device might never finish
	}
	return info, err
}

// defaultReloadInterval is how often a list is fetched.
const defaultReloadInterval = 2 * time.Hour

// A listConfig is one parsed value of -m3u.
type listConfig struct {
	path           string
	file           string   // either file or url is set
	url            *url.URL // with credentials
	groups         []string // empty selects all
	maxPulls       int
	variants       int           // the option of its channels, or 0
	reloadInterval time.Duration // 0 means never
	header         http.Header
	iface          string
	charset        *charmap.Charmap
}

// String returns the path and the location.
func (c listConfig) String() string { return c.path + "=" + c.location() }

// location returns the file name, or the scheme and host. Providers put passwords in any other part of a URL.
func (c listConfig) location() string {
	if c.url == nil {
		return c.file
	}
	return c.url.Scheme + "://" + c.url.Host
}

func parseConfig(raw string) (c listConfig, err error) {
	path, target, _ := strings.Cut(raw, "=")
	if !strings.HasPrefix(path, "/") || target == "" {
		return c, errors.New("must be PATH=URL or PATH=FILE, as in /tv=http://tv.example/list.m3u")
	}
	if c.path, err = proxy.CleanPath(path); err != nil {
		return c, err
	}
	target, options, _ := strings.Cut(target, "#")
	if strings.Contains(options, "@") {
		return c, errors.New("write # in a user name or password as %23, and @ in an option as %40")
	}
	if err := c.setLocation(target); err != nil {
		return c, err
	}
	c.header, c.reloadInterval = http.Header{}, defaultReloadInterval
	err = c.options().Apply(options)
	return c, err
}

func (c *listConfig) setLocation(target string) error {
	u, err := url.Parse(target)
	switch file, isFile := host.FilePath(target); {
	case isFile, target != "" && !strings.ContainsAny(target, ":?@"):
		c.file = file
	case err == nil && proxy.Schemes[u.Scheme].HTTP && u.Hostname() != "":
		c.url = u
	default:
		return errors.New("must be a file, or an http:// or https:// URL")
	}
	return nil
}

func (c *listConfig) options() pathrule.Options {
	return pathrule.Options{
		{
			Name: "group", Key: "groups", Kind: pathrule.List, Value: pathrule.Func(c.addGroup),
			Arg: "NAME", Help: "only this group",
		},
		{Name: "max", Value: pathrule.Count(&c.maxPulls, math.MaxInt), Arg: "N", Help: "channels pulled at once"},
		{
			Name: "variants", Value: pathrule.Count(&c.variants, 8),
			Arg: "N", Help: "of an HLS channel; default 8, or 1 with max",
		},
		{Name: "reload", Value: pathrule.Func(c.setReloadInterval), Arg: "DURATION", Help: "default 2h"},
		{Name: "header", Key: "headers", Kind: pathrule.Headers, Value: pathrule.Func(c.addHeader), Arg: "Name: value"},
		{Name: "interface", Value: pathrule.String(&c.iface), Arg: "NAME"},
		{Name: "charset", Value: pathrule.Func(c.setCharset), Arg: "NAME"},
	}.LastWins()
}

func (c *listConfig) addGroup(name string) error {
	c.groups = append(c.groups, strings.TrimSpace(name))
	return nil
}

func (c *listConfig) setReloadInterval(value string) (err error) {
	c.reloadInterval, err = time.ParseDuration(value)
	if err != nil || c.reloadInterval != 0 && c.reloadInterval < time.Second {
		return errors.New("must be 0, or a duration of at least 1s, such as 6h")
	}
	return nil
}

func (c *listConfig) addHeader(line string) error {
	name, value, ok := strings.Cut(line, ":")
	if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
		return errors.New("must be Name: value")
	}
	c.header.Add(name, strings.TrimSpace(value))
	return nil
}

func (c *listConfig) setCharset(name string) error {
	c.charset = findCharset(name)
	if c.charset == nil {
		return errors.New("must be a code page, such as windows-1250, iso-8859-7 or koi8-r")
	}
	return nil
}

func findCharset(name string) *charmap.Charmap {
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && strings.EqualFold(strings.ReplaceAll(c.String(), " ", "-"), name) {
			return c
		}
	}
	return nil
}
