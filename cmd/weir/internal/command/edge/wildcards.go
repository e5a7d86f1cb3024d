package edge

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"go.uber.org/zap"

	"weir/proxy/config/pathrule"
	"weir/proxy/traffic/httprule"
)

// Remedies for a * in a path that takes no wildcard.
const (
	prefixRemedy = "name the folder, as in /live/, which includes everything below it"
	sourceRemedy = "give each stream a -source of its own, or use -origin to serve all streams of a server"
	nameRemedy   = "give it a name without *"
)

// wildcardWarnings describes each path that has a * although its flag takes that literally. The flags that are missing
// here either have wildcards or reject them.
func (c *Config) wildcardWarnings() (warnings []string) {
	check := func(flag, remedy string, entries []string) {
		for _, path := range wildcardPaths(entries) {
			warnings = append(warnings, wildcardWarning(flag, path, remedy))
		}
	}
	check("source", sourceRemedy, c.Origins.Sources)
	check("origin", prefixRemedy, c.originPaths())
	check("admission.anonymous", prefixRemedy, c.Admission.Anonymous)
	check("front.poster", prefixRemedy, c.entriesOf("front.poster"))
	check("m3u", prefixRemedy, *c.lists)
	check("channel", nameRemedy, c.vod.Channels)
	return warnings
}

// validatePassphrasePaths rejects a * in -srt.passphrase, which would leave the streams without a passphrase.
func (c *Config) validatePassphrasePaths() error {
	var errs []error
	for _, path := range wildcardPaths(c.entriesOf("srt.passphrase")) {
		errs = append(errs, errors.New(wildcardWarning("srt.passphrase", path, prefixRemedy)))
	}
	return errors.Join(errs...)
}

func (c *Config) entriesOf(flag string) []string {
	return pathrule.SplitEntries(c.Flags.Lookup(flag).Value.String())
}

// wildcardPaths returns the paths with a * among entries of the form PATH=VALUE.
func wildcardPaths(entries []string) (paths []string) {
	for _, entry := range entries {
		escaped, _, _ := strings.Cut(entry, "=")
		if path, _ := url.PathUnescape(escaped); strings.Contains(path, "*") {
			paths = append(paths, path)
		}
	}
	return paths
}

func wildcardWarning(flag, path, remedy string) string {
	return fmt.Sprintf("-%s %s: * is not a wildcard here, and matches only itself; %s", flag, path, remedy)
}

// originPaths returns the values of the option path of all origins, percent-encoded.
func (c *Config) originPaths() (paths []string) {
	for _, path := range optionValues("path", c.Origins.Origins) {
		paths = append(paths, pathrule.Escape(path))
	}
	return paths
}

// optionValues returns the values of an option in origins or sources.
func optionValues(name string, entries []string) (values []string) {
	for _, entry := range entries {
		_, text, _ := strings.Cut(entry, "#")
		pathrule.Options{{Name: name, Kind: pathrule.List, Value: pathrule.Strings(&values)}}.Extract(text)
	}
	return values
}

// warnings describes the parts of the configuration that are valid, but probably not what was meant.
func (c *Config) warnings() []string {
	all := slices.Concat(c.Hidden(), c.wildcardWarnings(), c.rules.Warnings())
	for _, line := range optionValues("header", slices.Concat(c.Origins.Origins, c.Origins.Sources)) {
		if text := httprule.HeaderWarning(line); text != "" {
			all = append(all, "-origin or -source: the header "+text)
		}
	}
	all = slices.Concat(all, c.Origins.FolderWarnings(), c.credentialWarnings())
	if c.rules.NeedsHTTPS() && c.Front.HTTPS == "" && len(c.Front.Trusted()) == 0 {
		all = append(all, "-rule: no request can satisfy https-only; set -https, or name the balancer that "+
			"terminates TLS in -trusted-proxies")
	}
	return all
}

func (c *Config) logWarnings(log *zap.Logger) {
	c.WarnIgnored(log)
	for _, text := range c.warnings() {
		log.Warn(c.Conceal(text))
	}
}
