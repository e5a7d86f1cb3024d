package front

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Options holds the front's flags.
type Options struct {
	// HTTP and RTSP are the listen addresses. An empty one disables that listener.
	HTTP, RTSP string // default :8080 and :8554
	// HTTPS and RTSPS are the listen addresses for TLS.
	HTTPS, RTSPS string // disabled by default
	// Cert and Key name the PEM files of the certificate chain and the private key. They are reloaded when they change.
	Cert, Key string
	// ACME is a comma-separated list of host names for which certificates are obtained and renewed, instead of using
	// Cert and Key. ACMEDir stores them, and ACMEURL is the CA's directory URL.
	ACME, ACMEDir, ACMEURL string
	// ClientCA names a PEM file with the CAs for client certificates. It is reloaded when it changes. ClientAuth sets
	// whether clients must present a certificate.
	ClientCA   string
	ClientAuth string // require (default) or optional
	// ProxyProtocol lists the sources trusted to send a PROXY protocol header, and Forwarded those trusted to set
	// X-Forwarded-For or Forwarded.
	ProxyProtocol, Forwarded Prefixes
	// Writers specifies which of the two headers a trusted proxy sets. For other proxies either counts; if a request
	// has both, both addresses must be admitted.
	Writers []ForwardingProxy
	// FirstByte is the timeout for a new connection's TLS handshake and first request.
	FirstByte time.Duration // default 10s
	// Idle is the timeout for an RTSP connection without traffic, an HTTP connection between requests, and a write to a
	// stalled client. Less than 2m disconnects paused players between keep-alives.
	Idle time.Duration // default 2m
	// DrainNotice is how long the node fails health checks before it stops accepting, so that load balancers notice.
	DrainNotice time.Duration // default 5s
	// DrainTimeout is how long viewers may stay after DrainNotice. During its last tenth, the remaining ones are
	// disconnected one by one.
	DrainTimeout time.Duration // default 5m
}

// Flags defines the front's flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.HTTP, "http", ":8080", "`address` for viewers over HTTP. Empty: none")
	fs.StringVar(&o.RTSP, "rtsp", ":8554", "`address` for viewers over RTSP. Empty: none")
	fs.StringVar(&o.HTTPS, "https", "", "`address` for viewers over HTTP under TLS, with HTTP/2. Empty: none")
	fs.StringVar(&o.RTSPS, "rtsps", "", "`address` for viewers over RTSP under TLS, by custom port 8322. Empty: none")
	fs.StringVar(&o.Cert, "tls.cert", "", "`file` in PEM with the certificate for -https and -rtsps, and with what "+
		"links it to its authority. Some players refuse it without that link. It is read again when it changes")
	fs.StringVar(&o.Key, "tls.key", "", "`file` in PEM with the private key of -tls.cert. It is read again when it "+
		"changes. Anybody who can read it can pass for this node")
	fs.StringVar(&o.ACME, "tls.acme", "", "`names` of this host, between commas, for which the node gets "+
		"certificates and renews them, instead of -tls.cert. It is a yes to the authority's terms. Port 443 of "+
		"each name must lead to -https")
	fs.StringVar(&o.ACMEDir, "tls.acme-dir", "", "`folder` that keeps what -tls.acme gets, with its private keys. "+
		"Empty: /var/lib/weir as a service, else weir in the user's folder for caches")
	fs.StringVar(&o.ACMEURL, "tls.acme-url", "",
		"`URL` of the directory of the authority for -tls.acme. Empty: that of Let's Encrypt")
	fs.StringVar(&o.ClientCA, "tls.client-ca", "", "`file` in PEM with the authorities of viewers' certificates on "+
		"-https and -rtsps. It is read again when it changes. Viewers on -http and -rtsp then need other credentials")
	fs.StringVar(&o.ClientAuth, "tls.client-auth", "require", "`require|optional`: whether viewers must show a "+
		"certificate of -tls.client-ca. optional lets in those without one, if they have other credentials")
	fs.Var(&o.ProxyProtocol, "front.proxy-protocol", "`prefix` of load balancers' addresses whose connections may "+
		"begin with a PROXY header (v1 or v2), such as 10.0.0.5 or 10.0.0.0/24; repeatable. Anybody who can "+
		"connect from there can pass for any viewer")
	fs.Var(forwardedFlag{&o.Forwarded, &o.Writers}, "front.forwarded",
		"`prefix` of proxies' addresses whose X-Forwarded-For, or else Forwarded, says who the viewer is; "+
			"repeatable. #forwarded or #x-forwarded-for behind it names the field that the proxy writes, because "+
			"viewers can forge the other. Anybody who can send from there can pass for any viewer")
	fs.DurationVar(&o.FirstByte, "front.first-byte", 10*time.Second, "how long a new connection may take to agree "+
		"on TLS and to send its first request. Too little refuses viewers on bad lines, too much lets silent "+
		"connections pile up")
	fs.DurationVar(&o.Idle, "front.idle", 2*time.Minute, "how long an RTSP connection may carry nothing in either "+
		"direction, and how long an HTTP one may wait for its next request. Less than 2m cuts paused players "+
		"between keep-alives, much more keeps those who have gone silently")
	fs.DurationVar(&o.DrainNotice, "drain.notice", 5*time.Second, "how long the node says that it is going, after "+
		"SIGTERM, before it stops accepting. Less than a load balancer's check interval loses viewers, more makes "+
		"restarts slow")
	fs.DurationVar(&o.DrainTimeout, "drain.timeout", 5*time.Minute, "how long viewers may stay after the notice. "+
		"Too little cuts them, too much keeps the old node. In the last tenth the remaining ones are closed one by one")
	return o
}

// Validate returns all configuration errors, each with the name of its flag.
func (o *Options) Validate() error {
	var errs []error
	if o.HTTP == "" && o.RTSP == "" && !o.hasTLS() {
		errs = append(errs, errors.New("-http, -rtsp, -https and -rtsps are all empty: nobody could come in"))
	}
	for _, a := range []struct{ name, addr string }{
		{"-http", o.HTTP}, {"-rtsp", o.RTSP}, {"-https", o.HTTPS}, {"-rtsps", o.RTSPS},
	} {
		if a.addr != "" && !strings.Contains(a.addr, ":") {
			errs = append(errs, fmt.Errorf("%s %s: a colon is missing, as in :8080 or 10.0.0.1:8080", a.name, a.addr))
		}
	}
	missing := func(name, file string) {
		if o.hasTLS() && file == "" && o.ACME == "" {
			errs = append(errs, fmt.Errorf("%s is empty: -https and -rtsps need it", name))
		}
	}
	missing("-tls.cert", o.Cert)
	missing("-tls.key", o.Key)
	errs = append(errs, o.validateACME())
	if o.ClientCA != "" && !o.hasTLS() {
		errs = append(errs, errors.New("-tls.client-ca: neither -https nor -rtsps is on"))
	}
	if o.ClientAuth == "optional" && o.ClientCA == "" {
		errs = append(errs, errors.New("-tls.client-auth optional: -tls.client-ca is empty"))
	}
	if o.ClientAuth != "" && o.ClientAuth != "require" && o.ClientAuth != "optional" {
		errs = append(errs, fmt.Errorf("-tls.client-auth %q: must be require or optional", o.ClientAuth))
	}
	check := func(bad bool, name string, d time.Duration, want string) {
		if bad {
			errs = append(errs, fmt.Errorf("%s %v: must %s", name, d, want))
		}
	}
	check(o.FirstByte <= 0, "-front.first-byte", o.FirstByte, "be more than 0")
	check(o.Idle <= 0, "-front.idle", o.Idle, "be more than 0")
	check(o.DrainNotice < 0, "-drain.notice", o.DrainNotice, "not be negative")
	check(o.DrainTimeout < 0, "-drain.timeout", o.DrainTimeout, "not be negative")
	return errors.Join(errs...)
}

// hasTLS reports whether a TLS listener is enabled.
func (o *Options) hasTLS() bool { return o.HTTPS != "" || o.RTSPS != "" }

// Trusted returns the addresses of all trusted proxies and load balancers.
func (o *Options) Trusted() []netip.Prefix {
	return append(slices.Clone(o.ProxyProtocol), o.Forwarded...)
}
