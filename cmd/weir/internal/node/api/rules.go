package api

import (
	"fmt"
	"net/http"

	"weir/proxy/traffic/httprule"
)

// A RuleConfig is the value of -rule that is in effect.
type RuleConfig struct {
	*httprule.Set
	SourceOf func(*httprule.Rule) string // returns where a rule is set
	Conceal  func(string) string         // replaces the values of ${...} references
}

// A Rule is one value of -rule.
type Rule struct {
	Path       string   `json:"path"`
	Source     string   `json:"source"`
	Options    []string `json:"options,omitempty"`
	Overridden []string `json:"overridden,omitempty"` // by a more specific rule; only in an Explanation
}

// describe returns the first rule of a chain.
func (c RuleConfig) describe(chain httprule.Chain) Rule {
	r := Rule{Path: c.Conceal(chain[0].Path), Source: c.SourceOf(chain[0])}
	r.Options, r.Overridden = chain.Describe()
	for _, options := range [][]string{r.Options, r.Overridden} {
		for i := range options {
			options[i] = c.Conceal(options[i])
		}
	}
	return r
}

func (s *Server) listRules(r *http.Request) (ListPage[Rule], error) {
	config := s.cfg.Rules()
	all := config.All()
	keys := make([]string, len(all))
	for i := range keys {
		keys[i] = fmt.Sprintf("%09d", i)
	}
	return pageOfKeys(r, keys, func(i int) Rule { return config.describe(all[i : i+1]) })
}
