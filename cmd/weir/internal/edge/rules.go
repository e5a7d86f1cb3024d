package edge

import (
	"fmt"
	"slices"

	"weir/cmd/weir/internal/api"
	"weir/cmd/weir/internal/cli"
	"weir/proxy/httprule"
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
