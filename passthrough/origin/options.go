package origin

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/passthrough/internal/catalog"
	"weir/passthrough/internal/failover"
	"weir/proxy"
	"weir/proxy/traffic/manifest"
)

// Options configures a Balancer. Origins and sources are stored unparsed, because package flag would print a rejected
// value, including its credentials.
type Options struct {
	// Origins holds entries of the form URL#option,option.
	Origins []string
	// Sources holds entries of the form PATH=URL#option,option. Each is a camera or another live source for exactly one
	// path.
	Sources []string
	// UDPXY lists the multicast networks that viewers may request by address, separated by commas and optionally
	// followed by #interface=NAME.
	UDPXY string
	// Optional indicates that the edge can serve viewers without any origin, which suppresses the warning about having
	// none.
	Optional bool
	// Streams is the index of proxied streams that admission control uses too. It may be nil.
	Streams *manifest.Index
	// IsStarved reports whether this process is too short of CPU to blame an origin for a timeout. It may be nil.
	IsStarved func() bool
	// IsClustered is set at an edge of a cluster.
	IsClustered bool
	// Balance is the load-balancing strategy: p2c, leastconn, roundrobin or hash.
	Balance string // default p2c
	// HealthInterval is the interval between health checks of an origin. Zero disables them, leaving only passive checks.
	HealthInterval time.Duration // default 5s
	// Rise and Fall are the numbers of consecutive successful and failed health checks that mark an origin up or down.
	Rise, Fall int // default 2, 3
	// Timeout limits each dial, health check and DNS lookup.
	Timeout time.Duration // default 3s
	// SlowStart is the time over which a recovered origin ramps up to its full weight.
	SlowStart time.Duration // default 30s
	// DNSInterval is the interval between DNS lookups of origin hostnames. Zero resolves them only at startup.
	DNSInterval time.Duration // default 30s
	// Handover is the period over which live sessions move off a draining origin. Zero leaves them in place.
	Handover time.Duration // default 10s
	// Failover selects the kinds of session that fail over to another origin.
	Failover failover.Kinds // default live,vod,http
	// Host selects the Host header sent to HTTP origins: "origin" for the origin's own, or "preserve" for the viewer's.
	Host string // default origin
	// Bandwidth is what the edge may take from all origins and sources together. Zero means no limit.
	Bandwidth proxy.BitRate
}

// MinInterval is the shortest valid interval between health checks or DNS lookups.
const MinInterval = 10 * time.Millisecond

// minBandwidth catches a rate that lacks its unit.
const minBandwidth proxy.BitRate = 64_000

// Flags registers the balancer's flags in fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	origins := catalog.OriginsFlag{ListFlag: (*catalog.ListFlag)(&o.Origins)}
	sources := catalog.SourcesFlag{ListFlag: (*catalog.ListFlag)(&o.Sources)}
	fs.Var(origins, "origin",
		"`URL` of an origin server, as rtsp(s)://, rtmp(s):// or http(s)://host:port[/base], or of a local folder, "+
			"as file:///srv/www; repeatable. "+origins.Options().Usage())
	// The name has the splitter's prefix because the splitter pulls sources. It is registered here because only this
	// package knows the addresses of origins.
	fs.Var(sources, "source",
		"camera or other live source as `PATH=URL`, such as /cam/door=rtsp://10.0.0.9/stream1, with an rtsp(s), "+
			"http(s), rtmp(s), srt, udp or rtp URL or an SDP file; repeatable. "+sources.Options().Usage())
	fs.StringVar(&o.UDPXY, "udpxy", "",
		"comma-separated multicast `networks` that viewers may request udpxy-style: 239.1.0.0/16 allows "+
			"http://edge/udp/239.1.2.3:5004. Append #interface=NAME to choose where groups are joined")
	fs.StringVar(&o.Balance, "origin.balance", "p2c",
		"load-balancing strategy, `p2c|leastconn|roundrobin|hash`. p2c picks the less loaded of two random "+
			"origins; hash keeps a path on one origin until that has 1.25 times its share")
	fs.DurationVar(&o.HealthInterval, "origin.health-interval", 5*time.Second,
		"interval between health checks of an origin; a fifth of it while they fail. 0 disables health checks")
	fs.IntVar(&o.Rise, "origin.rise", 2, "consecutive successful health checks that mark an origin up")
	fs.IntVar(&o.Fall, "origin.fall", 3,
		"consecutive failed health checks that mark an origin down. One failed connection for a viewer also "+
			"does")
	fs.DurationVar(&o.Timeout, "origin.timeout", 3*time.Second,
		"timeout for connecting to an origin, and for one health check")
	fs.DurationVar(&o.SlowStart, "origin.slow-start", 30*time.Second,
		"time over which a recovered origin ramps up to its full weight. 0 disables slow start")
	fs.DurationVar(&o.DNSInterval, "origin.dns-interval", 30*time.Second,
		"interval between DNS lookups of origin hostnames; a failed dial causes an earlier one. 0 resolves them only "+
			"at startup")
	fs.DurationVar(&o.Handover, "origin.handover", 10*time.Second,
		"period over which live sessions move off a draining origin. 0 leaves them in place")
	failover.Flag(fs, &o.Failover)
	fs.StringVar(&o.Host, "origin.host", "origin",
		"host name for HTTP and RTMP origins, `origin|preserve`: the origin's own hostname, or the one that the "+
			"viewer sent")
	fs.Var(&o.Bandwidth, "origin.bandwidth",
		"`rate` of the link to all origins and sources, such as 10Mbit/s. Live streams are then served first, and a "+
			"new one that does not fit is refused. 0 means no limit")
	return o
}

// Validate returns an error that lists every invalid option with its flag name and without credentials. It reads the
// files that the options refer to.
func (o Options) Validate() error {
	_, err1 := catalog.ParseOrigins(o.Origins)
	_, err2 := catalog.ParseSources(o.Sources)
	_, err3 := catalog.ParseGroups(o.UDPXY)
	return errors.Join(err1, err2, err3, o.validateScalars())
}

func (o Options) validateScalars() error {
	var errs []error
	must := func(ok bool, flag string, value any, want string) {
		if !ok {
			errs = append(errs, fmt.Errorf("-%s %v: must be %s", flag, value, want))
		}
	}
	must(slices.Contains(strategies, o.Balance), "origin.balance", o.Balance, "one of "+strings.Join(strategies, ", "))
	must(o.HealthInterval == 0 || o.HealthInterval >= MinInterval, "origin.health-interval", o.HealthInterval,
		"0 or at least 10ms")
	must(o.Rise >= 1, "origin.rise", o.Rise, "at least 1")
	must(o.Fall >= 1, "origin.fall", o.Fall, "at least 1")
	must(o.Timeout > 0, "origin.timeout", o.Timeout, "more than 0")
	must(o.SlowStart >= 0, "origin.slow-start", o.SlowStart, "0 or more")
	must(o.Handover >= 0, "origin.handover", o.Handover, "0 or more")
	must(o.DNSInterval == 0 || o.DNSInterval >= MinInterval, "origin.dns-interval", o.DNSInterval, "0 or at least 10ms")
	must(o.Host == "origin" || o.Host == "preserve", "origin.host", o.Host, "origin or preserve")
	must(o.Bandwidth == 0 || o.Bandwidth >= minBandwidth, "origin.bandwidth", o.Bandwidth,
		"0 or at least 64kbit/s, with a unit such as Mbit/s")
	return errors.Join(errs...)
}

// ValidateSource checks one entry of Options.Sources. The error contains no credentials.
func ValidateSource(s string) error {
	_, err := catalog.ParseSources([]string{s})
	return err
}
