package agent

import (
	"flag"
	"regexp"
	"strings"
	"time"

	"weir/proxy"
)

// Options configures an Agent.
type Options struct {
	// These are the host:port addresses of the origin's services, as seen from this host. At least one is required.
	RTSP, RTSPS, HTTP, HTTPS, RTMP, RTMPS string
	// Advertise sets the addresses that edges dial: HOST for all services, or PROTO=HOST:PORT for one. The default is
	// the service's own address, or, if that is a loopback address, the gossip address with the service's port.
	Advertise listFlag
	// Paths lists the path prefixes that the origin serves; empty means all. Weight is the origin's load-balancing
	// weight.
	Paths  listFlag
	Weight int // default 1, at most 1000
	// Probes selects the health check of each service, as PROTO=PROBE.
	Probes listFlag // default rtsp=rtsp rtsps=rtsp rtmp=rtmp rtmps=rtmp http=tcp https=tcp
	// Check is the interval between probes of a service. While probes fail it drops to a fifth, but not below 200 ms.
	Check time.Duration // default 1s
	// Rise and Fall are the numbers of consecutive successes and failures that mark a service healthy or unhealthy. A
	// successful first probe marks it healthy at once.
	Rise, Fall int // default 2, 3
	// Timeout limits the duration of one probe.
	Timeout time.Duration // default 2s
	// Capacity is the origin's connection limit. The reported load is at least the connection count divided by
	// Capacity.
	Capacity int // default 0, meaning unknown
	// Bandwidth is the capacity of the host's network link. The reported load is at least the outgoing bit rate divided
	// by Bandwidth.
	Bandwidth proxy.BitRate // default 0, meaning unknown
	// Interface is the network interface to measure, on Linux.
	Interface string // default all except loopback
	// AgentCheck is the host:port on which to serve HAProxy agent checks.
	AgentCheck string // default none
}

// Flags registers the agent's flags in fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	for i, proto := range agentProtos {
		fs.StringVar(o.addresses()[i], proto, "",
			"local `host:port` of the origin's "+strings.ToUpper(proto)+" service, such as 127.0.0.1:"+
				proxy.Schemes[proto].Port)
	}
	fs.Var(&o.Advertise, "advertise",
		"`HOST or PROTO=HOST:PORT` that edges dial, for all services or for one; repeatable. The default is the "+
			"service's own address, or the gossip address if the service listens on loopback")
	fs.Var(&o.Paths, "path",
		"path `prefix` that the origin serves, such as /vod/; repeatable. The default is all paths")
	fs.IntVar(&o.Weight, "weight", 1, "load-balancing weight of the origin, from 1 to 1000")
	fs.Var(&o.Probes, "probe",
		"health check of a service as `PROTO=PROBE`, such as rtsp=describe:/live/clock; repeatable. PROBE is "+
			"tcp (default for HTTP), rtsp (default for RTSP), rtmp (default for RTMP), describe:/path, http:/path, "+
			"http:/path=200-399 or hls:/path; certificates are not verified")
	fs.DurationVar(&o.Check, "check", time.Second, "interval between health checks; a fifth of it while they fail")
	fs.IntVar(&o.Rise, "rise", 2, "consecutive successful health checks that mark a service healthy")
	fs.IntVar(&o.Fall, "fall", 3, "consecutive failed health checks that mark a service unhealthy")
	fs.DurationVar(&o.Timeout, "timeout", 2*time.Second, "timeout of one health check")
	fs.IntVar(&o.Capacity, "capacity", 0,
		"maximum number of connections to the origin, which edges respect and use to compute its load. 0 means "+
			"unknown")
	fs.Var(&o.Bandwidth, "bandwidth",
		"bit `rate` of the host's network link, such as 10Gbit/s, used to compute the origin's load. 0 means "+
			"unknown")
	fs.StringVar(&o.Interface, "interface", "",
		"`name` of the network interface whose outgoing traffic is measured. The default is all except "+
			"loopback, which counts bridged or bonded traffic twice")
	fs.StringVar(&o.AgentCheck, "agent-check", "",
		"`host:port` on which to serve HAProxy agent checks, without authentication. The response is ready, "+
			"drain or down, with a weight of 100% minus the load")
	return o
}

// A listFlag is a repeatable flag whose values may also be separated by spaces or commas.
type listFlag []string

// These patterns match the commas that separate addresses, paths and probes. Any other comma is part of a value, since
// paths and queries may contain commas.
var (
	nextAddress = regexp.MustCompile(`,()`)
	nextPath    = regexp.MustCompile(`,\s*(/)`)
	nextProbe   = regexp.MustCompile(`,\s*((?:rtsps?|rtmps?|https?)=(?:tcp|rtsp|rtmp|describe|http:|hls:))`)
)

// Set implements [flag.Value].
func (f *listFlag) Set(s string) error {
	next := nextAddress
	switch {
	case strings.HasPrefix(s, "/"):
		next = nextPath
	case strings.Contains(s, "/"):
		next = nextProbe
	}
	*f = append(*f, strings.Fields(next.ReplaceAllString(s, " $1"))...)
	return nil
}

// String implements [flag.Value].
func (f *listFlag) String() string { return strings.Join(*f, " ") }
