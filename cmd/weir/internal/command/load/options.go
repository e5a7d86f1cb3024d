// Package load is the load generator behind weir load. It plays one URL with up to 50,000 simulated viewers, and
// reports what they received. RTSP and WHEP viewers decode nothing. HTTP viewers fetch HLS segments like a player, or
// download any other URL.
package load

import (
	"cmp"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net/url"
	"strings"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/protocol/rtspclient"
)

// maxViewers is the upper limit of -viewers, set by the number of local ports.
const maxViewers = 50_000

// Options configure a load test. Create them with Flags, and call Validate before use.
type Options struct {
	address         string   // the value of -url
	url             *url.URL // address, parsed by Validate
	transport       string
	viewers         int
	stall           int // number of viewers that stop reading
	Length          time.Duration
	arrivalInterval time.Duration
	insecure        bool
	parser          playlist.Parser // of all HLS viewers
}

// Flags declares the flags of a load test in fs.
func Flags(fs *flag.FlagSet) *Options {
	l := &Options{}
	fs.StringVar(&l.address, "url", "",
		"`URL` to play: an RTSP stream, a WHEP endpoint that ends in /whep, an HLS playlist or any HTTP file")
	fs.IntVar(&l.viewers, "viewers", 1, "number of concurrent `viewers`, each with its own connections")
	fs.StringVar(&l.transport, "transport", "", "transport of RTSP (default tcp) and WHEP (default udp): `tcp|udp`. "+
		"With udp, an overloaded test machine drops packets itself")
	fs.DurationVar(&l.Length, "for", 30*time.Second,
		"duration of the test. RTSP and WHEP bit rates are measured in its second half")
	fs.DurationVar(&l.arrivalInterval, "every", 5*time.Millisecond,
		"interval between the starts of two viewers; 0 starts all at once")
	fs.IntVar(&l.stall, "stall", 0, "number of `viewers` that stop reading after their first packet, to test the "+
		"effect on the others (RTSP over TCP only)")
	fs.BoolVar(&l.insecure, "insecure", false, "skip verification of the server's TLS certificate")
	return l
}

// Validate returns all flag errors together.
func (options *Options) Validate() error {
	err := options.setURL(options.address)
	if options.transport == "" && err == nil && options.isWHEP() {
		options.transport = "udp"
	}
	options.transport = cmp.Or(options.transport, "tcp")
	return errors.Join(err, options.check())
}

// setURL parses s. Its errors omit the URL, which may hold credentials.
func (options *Options) setURL(s string) (err error) {
	if s == "" {
		return errors.New("-url is required")
	}
	options.url, err = url.Parse(s)
	if bad, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("-url: %w", bad.Err)
	}
	switch options.url.Scheme {
	case "rtsp", "rtsps", "http", "https":
	default:
		return errors.New("-url: must be an rtsp, rtsps, http or https URL")
	}
	if options.url.Hostname() == "" {
		return errors.New("-url: missing host")
	}
	return nil
}

// check validates every flag except -url.
func (options *Options) check() error {
	var errs []error
	f := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	f(options.viewers >= 1 && options.viewers <= maxViewers, "-viewers %d: must be 1 to %d", options.viewers, maxViewers)
	f(options.transport == "tcp" || options.transport == "udp", "-transport %q: must be tcp or udp", options.transport)
	f(options.Length > 0, "-for %v: must be more than 0", options.Length)
	f(options.arrivalInterval >= 0, "-every %v: must not be negative", options.arrivalInterval)
	// All viewers must start in the first half of the test. Bit rates are measured in the second half, and must not
	// include startup bursts.
	f(options.arrivalInterval <= options.Length/2/time.Duration(max(options.viewers-1, 1)),
		"-for %v: must be at least twice the time to start %d viewers, %v apart", options.Length, options.viewers,
		options.arrivalInterval)
	f(options.stall >= 0 && options.stall <= options.viewers, "-stall %d: must be 0 to -viewers", options.stall)
	if options.url != nil {
		f(options.url.Scheme == "rtsp" || options.isWHEP() || options.transport != "udp",
			"-transport udp: only rtsp:// and WHEP support it")
		f(options.isRTSP() && options.transport != "udp" || options.stall == 0,
			"-stall %d: only RTSP over TCP supports it", options.stall)
	}
	return errors.Join(errs...)
}

func (options *Options) isRTSP() bool { return strings.HasPrefix(options.url.Scheme, "rtsp") }

func (options *Options) isWHEP() bool {
	return !options.isRTSP() && strings.HasSuffix(options.url.Path, "/whep")
}

// isRTP reports whether the viewers receive packets, and not responses.
func (options *Options) isRTP() bool { return options.isRTSP() || options.isWHEP() }

// newClient creates viewer number n.
func (options *Options) newClient(n int) client {
	tlsConfig := &tls.Config{InsecureSkipVerify: options.insecure}
	if options.isRTSP() {
		s := &rtspClient{
			stall: n < options.stall, o: rtspclient.Options{
				URL: options.url.String(), Transport: options.transport, UserAgent: userAgent, TLS: tlsConfig,
			},
		}
		if s.stall {
			// a stalled viewer reads no keepalive responses, and must not time out
			s.o.Timeout = requestTimeout + options.Length
		}
		return s
	}
	if options.isWHEP() {
		return newWHEPClient(options.url.String(), options.transport, tlsConfig)
	}
	c := newHTTPClient(options.url, tlsConfig, maxLatencySamples/options.viewers)
	c.parser = &options.parser
	return c
}
