package edge

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"

	"weir/cache"
	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/node/chain"
	"weir/passthrough"
	"weir/proxy"
	"weir/proxy/server/admin"
	"weir/proxy/traffic/builtin"
	"weir/splitter"
)

// defaultModes lists the built-in modes in their default order.
var defaultModes = []string{"splitter", "cache", "passthrough"}

// A modeEnv holds the dependencies of all kinds of modes.
type modeEnv struct {
	builtin.Env
	library *splitter.VODLibrary
}

// A modeBuilder creates a mode from its parsed flags.
type modeBuilder func(modeEnv) (proxy.Mode, error)

// declareModes declares the flags of the built-in and the custom modes, and returns their builders by name.
func declareModes(fs *flag.FlagSet, custom cli.Modes) map[string]modeBuilder {
	newCache, newRelay, newSplitter := cache.Flags(fs), passthrough.Flags(fs), splitter.Flags(fs)
	builders := map[string]modeBuilder{
		"splitter":    func(env modeEnv) (proxy.Mode, error) { return newSplitter(env.Env, env.library) },
		"cache":       func(env modeEnv) (proxy.Mode, error) { return newCache(env.Env) },
		"passthrough": func(env modeEnv) (proxy.Mode, error) { return newRelay(env.Env) },
	}
	for _, name := range slices.Sorted(maps.Keys(custom)) {
		build := custom[name](fs)
		builders[name] = func(env modeEnv) (proxy.Mode, error) { return build(env.Env.Env) }
	}
	return builders
}

// addModes builds the modes in -mode and their chain, which ends with env.Next. It builds them in reverse order,
// because each mode needs the next one.
func (n *Node) addModes(c *Config, env modeEnv) error {
	n.chain = chain.New(env.Next)
	var errs []error
	for _, name := range slices.Backward(c.modeChain()) {
		if c.modeBuilders[name] != nil { // validate reports an unknown mode
			errs = append(errs, n.addMode(c, name, env))
		}
	}
	c.rules.Ladders = n.chain.Resolver()
	return errors.Join(errs...)
}

func (n *Node) addMode(c *Config, name string, env modeEnv) error {
	if name != "passthrough" && n.peerUpstream != nil { // relayed sessions never go through another edge
		env.Upstream, env.Neighbors = n.peerUpstream, n.otherEdges()
	}
	if name == "splitter" {
		n.addHandoff(&env.Env.Env)
	}
	kind := chain.Builtin
	if c.customModes[name] != nil {
		kind = chain.Custom
	}
	m, err := n.chain.Prepend(name, kind, func(next proxy.Handler, fast proxy.FastHandler) (proxy.Mode, error) {
		env.Next, env.NextFast = next, fast
		return c.modeBuilders[name](env)
	})
	if err != nil {
		return err
	}
	if m == nil {
		return fmt.Errorf("-mode %s: the builder returned no mode", name)
	}
	n.Parts = append(n.Parts, admin.NamedPart{Name: name, Part: m})
	switch m := m.(type) {
	case *splitter.Splitter:
		n.splitter = m
		n.chain.SetResolver(m)
	case *cache.Cache:
		n.cache = m
	case *passthrough.Relay:
		n.relay = m
	}
	return nil
}
