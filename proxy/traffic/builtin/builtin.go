// Package builtin holds what Weir's own modes need beyond [proxy.Env]. Package proxy cannot name these types, because
// their packages import it. Other modes have no use for this package.
package builtin

import (
	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/monitor/stream"
	"weir/proxy/traffic/uplink"
)

// Env holds the dependencies of a built-in mode. With Dry, only the embedded Env is set.
type Env struct {
	proxy.Env
	NextFast proxy.FastHandler // the fast path of Next; may be nil
	Origins  proxy.Origins     // those behind Upstream
	Catalog  stream.Catalog    // their streams; may be nil
	Uplink   *uplink.Scheduler // the link to them
	Recorder *outcome.Recorder // may be nil
}

// A Builder is the [proxy.ModeBuilder] of a built-in mode.
type Builder func(Env) (proxy.Mode, error)
