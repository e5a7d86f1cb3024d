package origin

// Ports maps the URL schemes of origins to their default ports.
//
// Deprecated: Use [weir/proxy.Schemes].
var Ports = defaultPorts()
