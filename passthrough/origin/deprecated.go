package origin

import "weir/passthrough/internal/catalog"

// Ports maps the URL schemes of origins to their default ports.
//
// Deprecated: Use [weir/proxy.Schemes].
var Ports = catalog.DefaultPorts()

// Shortest is the former name of MinInterval.
//
// Deprecated: Use [MinInterval].
const Shortest = MinInterval

// Waits is the former name of IsAwaitingDiscovery.
//
// Deprecated: Use [Balancer.IsAwaitingDiscovery].
func (b *Balancer) Waits() bool { return b.IsAwaitingDiscovery() }

// Expect is the former name of ExpectDiscovery.
//
// Deprecated: Use [Balancer.ExpectDiscovery].
func (b *Balancer) Expect() { b.ExpectDiscovery() }

// OnlySplit is the former name of NonRelayableSources.
//
// Deprecated: Use [Options.NonRelayableSources].
func (o Options) OnlySplit() []string { return o.NonRelayableSources() }
