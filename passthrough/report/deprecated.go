package report

// Found is the former name of DiscoveredOrigin.
//
// Deprecated: Use [DiscoveredOrigin].
type Found = DiscoveredOrigin
