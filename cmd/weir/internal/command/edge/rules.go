package edge

import (
	"fmt"
	"slices"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/traffic/httprule"
	"weir/splitter"
)

// ruleConfig returns the rules for the admin API.
func (c *Config) ruleConfig() *api.RuleConfig {
	return &api.RuleConfig{Set: c.rules, SourceOf: c.sourceOfRule, Conceal: c.Conceal}
}

// sourceOfRule describes where a rule is set.
func (c *Config) sourceOfRule(r *httprule.Rule) string {
	i := slices.IndexFunc(c.Settings, func(s *cli.ConfigEntry) bool { return s.Name == httprule.FlagName })
	if i < 0 || !c.IsFromFile(httprule.FlagName) {
		return c.Source(httprule.FlagName)
	}
	return fmt.Sprintf("%s, line %d", c.Flags.Lookup("config").Value, c.Settings[i].Values[r.Index].Line)
}

// ruleAliases returns the value of httprule.Set.Aliases: the other path of a VOD file, and the members of a ladder.
func (n *Node) ruleAliases(library *splitter.VODLibrary) func(string, bool) []string {
	return func(path string, isStream bool) []string {
		all := library.Aliases(path, isStream)
		if n.splitter == nil || !isStream {
			return all
		}
		if g := n.splitter.ResolveLadder(path); g != nil && g.Ladders[0] == path {
			all = append(all, g.Members...)
		}
		return all
	}
}
