package cli

import (
	"errors"
	"fmt"
	"strings"
)

// renamedFlags are the names that CHANGELOG.md maps to those of today's flags. They are errors even where an unknown
// name is only a warning, because the edge would otherwise run without the setting.
var renamedFlags = []string{
	"admission.assume", "admission.burst", "admission.carry", "admission.hook-open", "admission.pace",
	"admission.per-subject", "admission.viewers", "admission.window", "cache.frozen", "cache.lag", "drain.notice",
	"front.first-byte", "front.forwarded", "front.idle", "front.proxy-protocol", "origin.check", "origin.resolve",
	"passthrough.beat", "passthrough.lag", "splitter.channel", "splitter.decoder", "splitter.groups", "splitter.join",
	"splitter.lag", "splitter.past", "splitter.push", "splitter.source", "splitter.source-file", "splitter.title",
	"splitter.title-memory", "splitter.wait", "splitter.window",
}

// findRenamed returns the renamed flag or its environment variable that a dotted key is or lies below, or "".
func findRenamed(key string) string {
	for _, flag := range renamedFlags {
		for _, name := range []string{flag, envName(flag)} {
			if key == name || strings.HasPrefix(key, name+".") {
				return name
			}
		}
	}
	return ""
}

func renamedError(name string) error {
	return fmt.Errorf("%s has been renamed; CHANGELOG.md has the new name", name)
}

// RejectRenamedEnv returns an error for each variable in environ that stands for a renamed flag.
func (c *FlagConfig) RejectRenamedEnv(environ []string) error {
	var errs []error
	for _, name := range c.UnknownEnvVars(environ) {
		if findRenamed(name) != "" {
			errs = append(errs, renamedError("the environment variable "+name))
		}
	}
	return errors.Join(errs...)
}
