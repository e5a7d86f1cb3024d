package edge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weir/passthrough/origin"
	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// unusedOriginAlerts returns the source of the alerts about origins whose protocol no mode speaks. They pass their
// health checks, while their viewers get 404. Discovered origins have none, since other edges may use them.
func (c *Config) unusedOriginAlerts(balancer *origin.Balancer) alert.Source {
	modes := c.modeChain()
	missing := map[string]string{} // the modes that would help, by protocol
	switch {
	case slices.Equal(modes, []string{"cache"}):
		missing["rtsp"] = "splitter or passthrough"
	case slices.Equal(modes, []string{"splitter"}) && !slices.ContainsFunc(c.vod.Mounts, mayUseOrigin):
		missing["http"] = "cache or passthrough"
	}
	return func() (all []alert.Alert) {
		if len(missing) == 0 {
			return nil
		}
		add := func(origin, what, remedy string) {
			all = append(all, alert.Alert{
				Kind: alert.OriginUnused, Origin: origin, NeedsLog: true,
				Message: fmt.Sprintf("-mode %s cannot use %s; add %s to -mode", modes[0], what, remedy),
			})
		}
		for _, o := range balancer.Servers() {
			protocol := cmp.Or(proxy.Schemes[o.Scheme].Protocol, "http") // of a folder
			if remedy := missing[protocol]; remedy != "" && !o.Discovered {
				add(o.Name, "the origin "+o.Scheme+"://"+o.Name, remedy)
			}
		}
		if remedy := missing["rtsp"]; remedy != "" && len(balancer.Sources()) > 0 {
			add("", "a -source", remedy)
		}
		return all
	}
}

// mayUseOrigin reports whether a value of -vod may name files at an -origin.
func mayUseOrigin(mount string) bool { return !strings.Contains(mount, "=file:") }
