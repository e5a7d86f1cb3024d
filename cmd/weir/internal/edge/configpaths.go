package edge

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"weir/passthrough"
	"weir/proxy/stream"
	"weir/splitter"
)

// checkPaths reports the pushes and fallbacks whose streams can never exist. Only weir config -test rejects them, so
// that they keep no edge from starting or reloading.
func (c *Config) checkPaths() (warnings []string, err error) {
	gate, gateErr := c.newTrialGate()
	if c.validate() != nil || c.validateModes() != nil || gateErr != nil {
		return nil, nil // allErrors reports these
	}
	balancer := passthrough.NewBalancer(*c.Origins, prometheus.NewRegistry(), zap.NewNop())
	library, err := splitter.NewVOD(*c.vod, balancer, zap.NewNop())
	if err != nil {
		return nil, err
	}
	canGetAnyPath := len(c.Origins.Origins) > 0 || !c.cluster.Off() || c.expectsAPISources()
	canPull := func(path string) bool {
		matches := func(source string) bool { _, ok := stream.MatchPush(path, source); return ok }
		return canGetAnyPath || balancer.Source(path) || slices.ContainsFunc(balancer.Sources(), matches) ||
			c.lists.MayHave(path)
	}
	return splitter.CheckPaths(c.Flags, library, canPull, !gate.HasCredentials())
}
