// Package builtin holds what Weir's own modes need beyond [proxy.Env]. Package proxy cannot name these types, because
// their packages import it. Other modes have no use for this package.
package builtin

import (
	"cmp"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/uplink"
)

// Env holds the dependencies of a built-in mode. With Dry, only the embedded Env is set.
type Env struct {
	proxy.Env
	Origins  proxy.Origins     // those behind Upstream
	Catalog  stream.Catalog    // their streams; may be nil
	Uplink   *uplink.Scheduler // the link to them
	Recorder *outcome.Recorder // may be nil
}

// A Builder is the [proxy.ModeBuilder] of a built-in mode.
type Builder func(Env) (proxy.Mode, error)

// Unwrap finds the dependencies behind the Upstream and the Gate of env. It serves programs that build one of Weir's
// modes themselves. A wrapper can hide any of them, so Weir itself sets the fields.
func Unwrap(env proxy.Env) Env {
	if env.Dry {
		return Env{Env: env}
	}
	env.Neighbors = cmp.Or(env.Neighbors, proxy.NeighborsOf(env.Upstream))
	return Env{
		Env: env, Origins: proxy.OriginsOf(env.Upstream), Catalog: catalogOf(env.Upstream),
		Uplink: uplink.Of(env.Upstream), Recorder: outcome.Of(env.Gate),
	}
}

func catalogOf(u proxy.Upstream) stream.Catalog {
	switch u := u.(type) {
	case stream.Catalog:
		return u
	case proxy.UpstreamWrapper:
		return catalogOf(u.Unwrap())
	}
	return nil
}
