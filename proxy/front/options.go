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

// Options are the flags of the front.
type Options struct {
	// HTTP and RTSP are the addresses to listen on; empty turns one off.
	HTTP, RTSP string // default :8080 and :8554
	// HTTPS and RTSPS are the same under TLS.
	HTTPS, RTSPS string // default off
	// Cert and Key are files in PEM, the certificate with what links it to its
	// authority behind it. They are read again when they change.
	Cert, Key string
	// ACME are names, with commas, for which certificates are got from an authority and renewed,
	// instead of Cert and Key. ACMEDir keeps them, ACMEURL is the authority's directory.
	ACME, ACMEDir, ACMEURL string
	// ClientCA is a file in PEM with the authorities of viewers' certificates, read
	// again when it changes; ClientAuth says whether there must be one.
	ClientCA   string
	ClientAuth string // default require; or optional
	// ProxyProtocol are the addresses whose connections may begin with a PROXY header,
	// Forwarded those whose X-Forwarded-For or Forwarded says who the viewer is. Nobody
	// else's are believed.
	ProxyProtocol, Forwarded Prefixes
	// Writers say which of the two fields those of Forwarded write. Of others the one is
	// believed that comes; if both do, both addresses must be let in.
	Writers []ForwardingProxy
	// FirstByte is how long a new connection may take to agree on TLS and to send
	// its first request. Too little refuses viewers on bad lines, too much lets silent connections pile up.
	FirstByte time.Duration // default 10s
	// Idle is how long an RTSP connection may carry nothing in either direction,
	// and an HTTP one wait for its next request. Less than 2m cuts paused players
	// between two of their keep-alives, much keeps those who have gone silently.
	Idle time.Duration // default 2m
	// DrainNotice is how long the node says that it is going before it stops
	// accepting: as long as load balancers need to see it.
	DrainNotice time.Duration // default 5s
	// DrainTimeout is how long viewers may stay after that. The last tenth of it
	// is spent closing those who are left, one by one.
	DrainTimeout time.Duration // default 5m
}

// Flags declares the front's flags.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.HTTP, "http", ":8080", "`address` for viewers over HTTP. Empty: none")
	fs.StringVar(&o.RTSP, "rtsp", ":8554", "`address` for viewers over RTSP. Empty: none")
	fs.StringVar(&o.HTTPS, "https", "", "`address` for viewers over HTTP under TLS, with HTTP/2. Empty: none")
	fs.StringVar(&o.RTSPS, "rtsps", "", "`address` for viewers over RTSP under TLS, by custom port 8322. Empty: none")
	fs.StringVar(&o.Cert, "tls.cert", "", "`file` in PEM with the certificate for -https and -rtsps, and with what links it to its authority. Some players refuse it without that link. It is read again when it changes")
	fs.StringVar(&o.Key, "tls.key", "", "`file` in PEM with the private key of -tls.cert. It is read again when it changes. Anybody who can read it can pass for this node")
	fs.StringVar(&o.ACME, "tls.acme", "", "`names` of this host, between commas, for which the node gets certificates and renews them, instead of -tls.cert. It is a yes to the authority's terms. Port 443 of each name must lead to -https")
	fs.StringVar(&o.ACMEDir, "tls.acme-dir", "", "`folder` that keeps what -tls.acme gets, with its private keys. Empty: /var/lib/weir as a service, else weir in the user's folder for caches")
	fs.StringVar(&o.ACMEURL, "tls.acme-url", "", "`URL` of the directory of the authority for -tls.acme. Empty: that of Let's Encrypt")
	fs.StringVar(&o.ClientCA, "tls.client-ca", "", "`file` in PEM with the authorities of viewers' certificates on -https and -rtsps. It is read again when it changes. Viewers on -http and -rtsp then need other credentials")
	fs.StringVar(&o.ClientAuth, "tls.client-auth", "require", "`require|optional`: whether viewers must show a certificate of -tls.client-ca. optional lets in those without one, if they have other credentials")
	fs.Var(&o.ProxyProtocol, "front.proxy-protocol", "`prefix` of load balancers' addresses whose connections may begin with a PROXY header (v1 or v2), such as 10.0.0.5 or 10.0.0.0/24; repeatable. Anybody who can connect from there can pass for any viewer")
	fs.Var(forwardedFlag{&o.Forwarded, &o.Writers}, "front.forwarded", "`prefix` of proxies' addresses whose X-Forwarded-For, or else Forwarded, says who the viewer is; repeatable. #forwarded or #x-forwarded-for behind it names the field that the proxy writes, because viewers can forge the other. Anybody who can send from there can pass for any viewer")
	fs.DurationVar(&o.FirstByte, "front.first-byte", 10*time.Second, "how long a new connection may take to agree on TLS and to send its first request. Too little refuses viewers on bad lines, too much lets silent connections pile up")
	fs.DurationVar(&o.Idle, "front.idle", 2*time.Minute, "how long an RTSP connection may carry nothing in either direction, and how long an HTTP one may wait for its next request. Less than 2m cuts paused players between keep-alives, much more keeps those who have gone silently")
	fs.DurationVar(&o.DrainNotice, "drain.notice", 5*time.Second, "how long the node says that it is going, after SIGTERM, before it stops accepting. Less than a load balancer's check interval loses viewers, more makes restarts slow")
	fs.DurationVar(&o.DrainTimeout, "drain.timeout", 5*time.Minute, "how long viewers may stay after the notice. Too little cuts them, too much keeps the old node. In the last tenth the remaining ones are closed one by one")
	return o
}

// Validate reports all mistakes at once, each with its flag.
func (o *Options) Validate() error {
	var errs []error
	if o.HTTP == "" && o.RTSP == "" && !o.hasTLS() {
		errs = append(errs, errors.New("-http, -rtsp, -https and -rtsps are all empty: nobody could come in"))
	}
	for _, a := range []struct{ name, addr string }{{"-http", o.HTTP}, {"-rtsp", o.RTSP}, {"-https", o.HTTPS}, {"-rtsps", o.RTSPS}} {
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

// secure reports whether anything is to be served under TLS.
func (o *Options) hasTLS() bool { return o.HTTPS != "" || o.RTSPS != "" }

// Trusted are the addresses that bring others' requests.
func (o *Options) Trusted() []netip.Prefix {
	return append(slices.Clone(o.ProxyProtocol), o.Forwarded...)
}
