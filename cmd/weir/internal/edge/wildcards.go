package edge

import (
	"fmt"
	"net/url"
	"strings"

	"go.uber.org/zap"

	"weir/proxy/pathrule"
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
		for _, entry := range entries {
			escaped, _, _ := strings.Cut(entry, "=")
			if path, _ := url.PathUnescape(escaped); strings.Contains(path, "*") {
				warnings = append(warnings, wildcardWarning(flag, path, remedy))
			}
		}
	}
	entriesOf := func(flag string) []string { return pathrule.SplitEntries(c.Flags.Lookup(flag).Value.String()) }
	check("source", sourceRemedy, c.Origins.Sources)
	check("origin", prefixRemedy, c.originPaths())
	check("admission.anonymous", prefixRemedy, c.Admission.Anonymous)
	check("front.poster", prefixRemedy, entriesOf("front.poster"))
	check("srt.passphrase", prefixRemedy, entriesOf("srt.passphrase"))
	check("m3u", prefixRemedy, *c.lists)
	check("channel", nameRemedy, c.vod.Channels)
	return warnings
}

func wildcardWarning(flag, path, remedy string) string {
	return fmt.Sprintf("-%s %s: * is not a wildcard here, and matches only itself; %s", flag, path, remedy)
}

// originPaths returns the values of the option path of all origins, percent-encoded.
func (c *Config) originPaths() (paths []string) {
	for _, origin := range c.Origins.Origins {
		_, text, _ := strings.Cut(origin, "#")
		option := optionsOf(c.Flags, "origin").Select("path")
		option.Extract(text)
		for _, path := range option[0].Value.Values() {
			paths = append(paths, pathrule.Escape(path))
		}
	}
	return paths
}

// logWarnings logs the parts of the configuration that are valid, but probably not what was meant.
func (c *Config) logWarnings(log *zap.Logger) {
	c.WarnIgnored(log)
	for _, text := range c.wildcardWarnings() {
		log.Warn(c.Conceal(text))
	}
}
