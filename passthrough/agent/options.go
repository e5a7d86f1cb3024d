package agent

import (
	"flag"
	"regexp"
	"strings"
	"time"

	"weir/proxy"
)

// Options are the flags of an agent that concern the origin beside it.
type Options struct {
	// RTSP, RTSPS, HTTP and HTTPS are host:port of the origin's services, as this
	// machine reaches them. At least one is needed.
	RTSP, RTSPS, HTTP, HTTPS string
	// Advertise is where edges reach the services: HOST for all, PROTO=HOST:PORT for
	// one. By default it is the address of gossip, with the service's port, or the
	// service's own address if that is not one of loopback.
	Advertise listFlag
	// Paths are prefixes that the origin serves; none for all. Weight is its share
	// against others.
	Paths  listFlag
	Weight int // default 1, at most 1000
	// Probes are PROTO=PROBE: how a service is asked whether it is well.
	Probes listFlag // default rtsp=rtsp rtsps=rtsp http=tcp https=tcp
	// Check is the time between two probes of a service, a fifth of it, but at least
	// 200 ms, while one fails.
	Check time.Duration // default 1s
	// Rise and Fall are how many probes in a row must work or fail before a service
	// counts as well or unwell. If the first of all works it is well.
	Rise, Fall int // default 2, 3
	// Timeout is how long one probe may take.
	Timeout time.Duration // default 2s
	// Capacity is how many connections the origin takes at once, for its load.
	Capacity int // default 0, not known
	// Bandwidth is what the machine's line can carry, for its load.
	Bandwidth proxy.BitRate // default 0, not known
	// Interface names the network interface that is measured, on Linux.
	Interface string // default all but loopback
	// AgentCheck is host:port for the agent checks of HAProxy.
	AgentCheck string // default none
}

// Flags declares the flags of an agent.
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

// words is a flag that collects words: repeated, or with blanks or commas between them.
type listFlag []string

// What divides several values in one, by what they are. Other commas are part of a value:
// paths and their queries may have some.
var (
	nextAddress = regexp.MustCompile(`,()`)
	nextPath    = regexp.MustCompile(`,\s*(/)`)
	nextProbe   = regexp.MustCompile(`,\s*((?:rtsps?|https?)=(?:tcp|rtsp|describe|http:|hls:))`)
)

// Set implements flag.Value.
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

// String implements flag.Value.
func (w *listFlag) String() string { return strings.Join(*w, " ") }
