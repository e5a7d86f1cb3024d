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
	// RTSP, RTSPS, HTTP and HTTPS are the host:port addresses of the origin's services, as seen from this host. At
	// least one is required.
	RTSP, RTSPS, HTTP, HTTPS string
	// Advertise sets the addresses that edges dial: HOST for all services, or PROTO=HOST:PORT for one. The default is
	// the service's own address, or, if that is a loopback address, the gossip address with the service's port.
	Advertise listFlag
	// Paths lists the path prefixes that the origin serves; empty means all. Weight is the origin's load-balancing
	// weight.
	Paths  listFlag
	Weight int // default 1, at most 1000
	// Probes selects the health check of each service, as PROTO=PROBE.
	Probes listFlag // default rtsp=rtsp rtsps=rtsp http=tcp https=tcp
	// Check is the interval between probes of a service. While probes fail it drops to a fifth, but not below 200 ms.
	Check time.Duration // default 1s
	// Rise and Fall are the numbers of consecutive successes and failures that mark a service healthy or unhealthy. A
	// successful first probe marks it healthy at once.
	Rise, Fall int // default 2, 3
	// Timeout limits the duration of one probe.
	Timeout time.Duration // default 2s
	// Capacity is the origin's connection limit. Connections count toward the load relative to it.
	Capacity int // default 0, meaning unknown
	// Bandwidth is the capacity of the host's network link. Traffic counts toward the load relative to it.
	Bandwidth proxy.BitRate // default 0, meaning unknown
	// Interface is the network interface to measure, on Linux.
	Interface string // default all except loopback
	// AgentCheck is the host:port on which to serve HAProxy agent checks.
	AgentCheck string // default none
}

// Flags registers the agent's flags in fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	for _, s := range []struct {
		proto string
		addr  *string
	}{{"rtsp", &o.RTSP}, {"rtsps", &o.RTSPS}, {"http", &o.HTTP}, {"https", &o.HTTPS}} {
		fs.StringVar(s.addr, s.proto, "", "`host:port` at which this machine reaches the origin's "+strings.ToUpper(s.proto)+", e.g. 127.0.0.1:"+proxy.Schemes[s.proto].Port+"; empty: it has none")
	}
	fs.Var(&o.Advertise, "advertise", "`HOST or PROTO=HOST:PORT`: where edges reach the services, all of them or one; repeatable, or several between commas. By default that is the address of gossip, with the port that the service has here. A service that is not on loopback is reached at its own address")
	fs.Var(&o.Paths, "path", "`prefix` of the paths that the origin serves, such as /vod/; repeatable, or several between commas. None given: all")
	fs.IntVar(&o.Weight, "weight", 1, "the origin's share of viewers beside other origins, 1 to 1000")
	fs.Var(&o.Probes, "probe", "`PROTO=PROBE`: how a service is asked whether it is well, such as rtsp=describe:/live/clock; repeatable, or several between commas. There are tcp, rtsp, describe:/path, http:/path, http:/path=200-399 and hls:/path (a playlist that must advance). By default it is rtsp for rtsp and rtsps, and tcp for http and https. The edges check certificates, the agent does not")
	fs.DurationVar(&o.Check, "check", time.Second, "time between two probes of a service, a fifth of it while one fails. Too little bothers the origin, too much finds out late")
	fs.IntVar(&o.Rise, "rise", 2, "how many probes in a row must work before a service counts as well again. Few make it flap, many keep it idle")
	fs.IntVar(&o.Fall, "fall", 3, "how many probes in a row must fail before a service counts as unwell. Few make it flap, many are slow")
	fs.DurationVar(&o.Timeout, "timeout", 2*time.Second, "how long one probe may take. Too little takes a busy origin for a dead one, too much finds out late that one hangs")
	fs.IntVar(&o.Capacity, "capacity", 0, "how many connections the origin takes at once. The edges keep to it, and take open connections as its load. 0: not known")
	fs.Var(&o.Bandwidth, "bandwidth", "`rate` that this machine's line can carry, such as 10Gbit/s. What is sent then counts as load. 0: not known")
	fs.StringVar(&o.Interface, "interface", "", "`name` of the network interface on which sent data is measured. Empty: all but loopback, which counts traffic twice that goes through a bridge or a bond as well")
	fs.StringVar(&o.AgentCheck, "agent-check", "", "`host:port` for HAProxy's agent checks (agent-check agent-addr … agent-port …). It says ready, drain or down, with a weight of 100% less the load. down means that no service is well. Anybody who can connect may read it. Empty: none")
	return o
}

// A listFlag is a repeatable flag whose values may also be separated by spaces or commas.
type listFlag []string

// These patterns match the commas that separate addresses, paths and probes. Any other comma is part of a value, since
// paths and queries may contain commas.
var (
	nextAddress = regexp.MustCompile(`,()`)
	nextPath    = regexp.MustCompile(`,\s*(/)`)
	nextProbe   = regexp.MustCompile(`,\s*((?:rtsps?|https?)=(?:tcp|rtsp|describe|http:|hls:))`)
)

// Set implements [flag.Value].
func (w *listFlag) Set(s string) error {
	next := nextAddress
	switch {
	case strings.HasPrefix(s, "/"):
		next = nextPath
	case strings.Contains(s, "/"):
		next = nextProbe
	}
	*w = append(*w, strings.Fields(next.ReplaceAllString(s, " $1"))...)
	return nil
}

// String implements [flag.Value].
func (w *listFlag) String() string { return strings.Join(*w, " ") }
