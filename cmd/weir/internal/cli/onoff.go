package cli

import (
	"slices"
	"strings"
)

// Helm reads YAML 1.1, where an unquoted on or off is a boolean, and writes it back as true or false. These are the
// flags and options that accept those words.
var (
	acceptsOn  = []string{"cluster.share", "front.index"}
	acceptsOff = append([]string{
		"admission.token-transport", "admission.cluster", "origin.failover",
		"audio", "credential", "probe", "redirect", "referer", "status",
	}, acceptsOn...)
)

// onOffWord returns the value that an unquoted YAML scalar stands for in a flag or an option.
func onOffWord(name, scalar string) string {
	switch {
	case strings.EqualFold(scalar, "false") && slices.Contains(acceptsOff, name):
		return "off"
	case strings.EqualFold(scalar, "true") && slices.Contains(acceptsOn, name):
		return "on"
	}
	return scalar
}
