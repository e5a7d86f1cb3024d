package cli

import (
	"flag"
	"regexp"
	"slices"
)

// aliases maps hard-to-guess flag names from earlier releases to clearer aliases. The help shows the alias first. Both
// names work on the command line, in the environment and in YAML. A flag.FlagSet holds only the original name, so the
// code uses that name after parsing, and in any output that an older release may read.
var aliases = map[string]string{
	"splitter.source":       "source",
	"splitter.source-file":  "source-file",
	"splitter.title":        "vod",
	"splitter.title-memory": "vod.memory",
	"splitter.window":       "vod.rtsp-buffer",
	"splitter.join":         "vod.nvod-join",
	"splitter.channel":      "channel",
	"splitter.push":         "push",
	"splitter.groups":       "udpxy",
	"splitter.past":         "gop-cache",
	"splitter.wait":         "splitter.reconnect-timeout",
	"splitter.lag":          "splitter.write-timeout",
	"cache.lag":             "cache.write-timeout",
	"passthrough.lag":       "passthrough.write-timeout",
	"passthrough.beat":      "passthrough.flush-interval",
	"origin.check":          "origin.health-interval",
	"origin.resolve":        "origin.dns-interval",
	"front.first-byte":      "request-timeout",
	"front.idle":            "idle-timeout",
	"front.forwarded":       "trusted-proxies",
	"front.proxy-protocol":  "proxy-protocol",
	"admission.viewers":     "admission.max-viewers",
	"admission.per-subject": "admission.per-user",
	"admission.window":      "admission.session-timeout",
	"admission.pace":        "admission.download-rate",
	"admission.burst":       "admission.download-burst",
	"admission.carry":       "admission.token-transport",
	"admission.assume":      "admission.default-bitrate",
	"admission.hook-open":   "admission.hook-fail-open",
	"cache.frozen":          "cache.stalled-playlist",
	"splitter.decoder":      "ffmpeg",
	"drain.notice":          "drain.delay",
}

// Alias returns the standard alias of a flag, or "" if it has none.
func Alias(released string) string { return aliases[released] }

// PreferredNames returns the names that the manual uses for the flags, sorted.
func PreferredNames(released []string) (names []string) {
	for _, name := range released {
		names = append(names, preferredName(name))
	}
	slices.Sort(names)
	return names
}

func preferredName(released string) string { return spellings(released)[0] }

// spellings returns the names of a flag, the preferred one first.
func spellings(released string) []string {
	if alias := aliases[released]; alias != "" {
		return []string{alias, released}
	}
	return []string{released}
}

// Lookup returns the flag in fs with the given name or alias, or nil.
func Lookup(fs *flag.FlagSet, name string) *flag.Flag {
	for released, alias := range aliases {
		if f := fs.Lookup(released); alias == name && f != nil {
			return f
		}
	}
	return fs.Lookup(name)
}

// flagMention matches a flag's name in a sentence.
var flagMention = regexp.MustCompile(`\B-[a-z][a-z.-]*[a-z]`)

// PreferAliases replaces each flag that text mentions with its alias, if it has one.
func PreferAliases(text string) string {
	return flagMention.ReplaceAllStringFunc(text, func(mention string) string {
		return "-" + preferredName(mention[1:])
	})
}
