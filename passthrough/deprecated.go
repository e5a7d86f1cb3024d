package passthrough

// Found is the former name of DiscoveredOrigin.
//
// Deprecated: Use [DiscoveredOrigin].
type Found = DiscoveredOrigin

// Failover is the former name of FailoverKinds.
//
// Deprecated: Use [FailoverKinds].
type Failover = FailoverKinds
