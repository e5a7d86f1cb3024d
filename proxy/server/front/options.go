package front

import (
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Options holds the front's flags.
type Options struct {
	// HTTP and RTSP are the listen addresses. An empty one disables that listener.
	HTTP, RTSP string // default :8080 and :8554
	// HTTPS and RTSPS are the listen addresses for TLS.
	HTTPS, RTSPS string // disabled by default
	// DisableHTTP2 makes the HTTPS listener offer only HTTP/1.1.
	DisableHTTP2 bool
	// HTTP2Server selects what serves HTTP/2: net/http, or Weir's own server.
	HTTP2Server string // weir (default) or go
	// Protocols are the listeners of other protocols; see Declare.
	Protocols []*ProtocolListener
	// Cert and Key name the PEM files of the certificate chain and the private key. They are reloaded when they change.
	Cert, Key string
	// ACME is a comma-separated list of host names for which certificates are obtained and renewed, instead of using
	// Cert and Key. ACMEDir stores them, and ACMEURL is the CA's directory URL.
	ACME, ACMEDir, ACMEURL string
	// ClientCA names a PEM file with the CAs for client certificates. It is reloaded when it changes. ClientAuth sets
	// whether clients must present a certificate.
	ClientCA   string
	ClientAuth string // require (default) or optional
	// ProxyProtocol lists the sources trusted to send a PROXY protocol header, and TrustedProxies those trusted to set
	// X-Forwarded-For or Forwarded.
	ProxyProtocol, TrustedProxies Prefixes
	// ProxiedListeners lists further sources of PROXY protocol headers, which must send one at the listeners that are
	// named for them, and cannot at any other.
	ProxiedListeners []ProxiedListener
	// Writers specifies, per trusted proxy, whether it sets X-Forwarded-For or Forwarded. For a trusted proxy
	// that is not listed, either header is used. If such a proxy sends both, admission control must accept both addresses.
	Writers []ForwardingProxy
	// RequestTimeout is the timeout for a new connection's TLS handshake and first request.
	RequestTimeout time.Duration // default 10s
	// IdleTimeout is the timeout for an RTSP connection without traffic, an HTTP connection between requests, and a write
	// to a stalled client. Less than 2m disconnects paused players between keep-alives.
	IdleTimeout time.Duration // default 2m
	// DrainDelay is how long the node fails health checks before it stops accepting, so that load balancers notice.
	DrainDelay time.Duration // default 5s
	// DrainTimeout is how long viewers may stay after DrainDelay. During its last tenth, the remaining ones are
	// disconnected one by one.
	DrainTimeout time.Duration // default 5m
}

// The values of Options.HTTP2Server.
const (
	goHTTP2Server  = "go"
	ownHTTP2Server = "weir"
)

// Flags defines the front's flags on fs.
func Flags(fs *flag.FlagSet) *Options {
	o := &Options{}
	fs.StringVar(&o.HTTP, "http", ":8080", "listen `address` for HTTP viewers. Empty disables it")
	fs.StringVar(&o.RTSP, "rtsp", ":8554", "listen `address` for RTSP viewers. Empty disables it")
	fs.StringVar(&o.HTTPS, "https", "", "listen `address` for HTTPS viewers, with HTTP/2. Empty disables it")
	fs.Var((*negatedFlag)(&o.DisableHTTP2), "https.http2",
		"offer HTTP/2 on -https. With false, viewers use HTTP/1.1, so a browser makes only six requests at a "+
			"time, and LL-HLS on Apple's devices needs HTTP/2")
	fs.StringVar(&o.HTTP2Server, "https.http2-server", ownHTTP2Server,
		"which server handles HTTP/2 on -https: `weir|go`. That of Go's standard library is a fallback, which "+
			"needs more CPU and memory per viewer")
	fs.StringVar(&o.RTSPS, "rtsps", "",
		"listen `address` for RTSPS (RTSP over TLS) viewers, usually :8322. Empty disables it")
	fs.StringVar(&o.Cert, "tls.cert", "",
		"PEM `file` with the certificate for -https and -rtsps, followed by its intermediates. It is reloaded "+
			"when it changes")
	fs.StringVar(&o.Key, "tls.key", "", "PEM `file` with the private key of -tls.cert. It is reloaded when it changes")
	fs.StringVar(&o.ACME, "tls.acme", "",
		"comma-separated host `names` for automatic certificates (ACME), instead of -tls.cert. This accepts the "+
			"CA's terms of service, and port 443 of each name must reach -https")
	fs.StringVar(&o.ACMEDir, "tls.acme-dir", "",
		"`directory` for ACME certificates and private keys. The default is /var/lib/weir under systemd, and "+
			"otherwise weir in the user's cache directory")
	fs.StringVar(&o.ACMEURL, "tls.acme-url", "", "directory `URL` of the ACME CA. The default is Let's Encrypt")
	fs.StringVar(&o.ClientCA, "tls.client-ca", "",
		"PEM `file` with the CAs for client certificates (mutual TLS) on -https and -rtsps, reloaded when it "+
			"changes. Viewers on -http and -rtsp then need other credentials")
	fs.StringVar(&o.ClientAuth, "tls.client-auth", "require",
		"whether viewers must present a client certificate: `require|optional`. With optional, other credentials "+
			"are also accepted")
	fs.Var(proxyProtocolFlag{&o.ProxyProtocol, &o.ProxiedListeners}, "proxy-protocol",
		"IP `prefix` of load balancers that can name any client address in a PROXY protocol header (v1 or v2); "+
			"repeatable. Append the listeners at which they send it, as in 10.0.0.0/24#rtsp,rtmp, because clients can "+
			"forge it at the others")
	fs.Var(trustedProxiesFlag{&o.TrustedProxies, &o.Writers}, "trusted-proxies",
		"IP `prefix` of reverse proxies trusted to set X-Forwarded-For or Forwarded; repeatable. Append "+
			"#x-forwarded-for or #forwarded to name the header that the proxy sets, because clients can forge the "+
			"other")
	fs.DurationVar(&o.RequestTimeout, "request-timeout", 10*time.Second,
		"timeout for a new connection's TLS handshake and first request")
	fs.DurationVar(&o.IdleTimeout, "idle-timeout", 2*time.Minute,
		"timeout for idle RTSP and HTTP connections, and for clients that stop reading. Less than 2m disconnects "+
			"paused players between keep-alives")
	fs.DurationVar(&o.DrainDelay, "drain.delay", 5*time.Second,
		"how long health checks fail after SIGTERM before the listeners close. Set it above the time that your "+
			"load balancer needs to mark a node as down")
	fs.DurationVar(&o.DrainTimeout, "drain.timeout", 5*time.Minute,
		"how long viewers may stay after -drain.delay. During the last tenth, the remaining ones are "+
			"disconnected one by one")
	return o
}

// A negatedFlag is a boolean flag that stores the opposite of its value, so that the zero value stands for true.
type negatedFlag bool

// IsBoolFlag reports to the flag parser that the flag can stand without a value.
func (f *negatedFlag) IsBoolFlag() bool { return true }

// Get implements [flag.Getter].
func (f *negatedFlag) Get() any { return !bool(*f) }

// String implements [flag.Value].
func (f *negatedFlag) String() string { return fmt.Sprint(f.Get()) }

// Set implements [flag.Value].
func (f *negatedFlag) Set(text string) error {
	value, err := strconv.ParseBool(text)
	if err != nil {
		return err
	}
	*f = negatedFlag(!value)
	return nil
}

// Validate returns all configuration errors, each with the name of its flag.
func (o *Options) Validate() error {
	var errs []error
	if o.HTTP == "" && o.RTSP == "" && !o.hasTLS() {
		errs = append(errs, errors.New("-http, -rtsp, -https and -rtsps are all empty: set at least one"))
	}
	type listenFlag struct{ name, addr string }
	addrs := []listenFlag{{"-http", o.HTTP}, {"-rtsp", o.RTSP}, {"-https", o.HTTPS}, {"-rtsps", o.RTSPS}}
	needsCert := "-https and -rtsps need it"
	for _, p := range o.Protocols {
		if addrs = append(addrs, listenFlag{"-" + p.Name, p.Addr}); p.usesTLS() {
			needsCert = "-" + p.Name + " needs it"
		}
	}
	for _, a := range addrs {
		switch {
		case a.addr == "" || strings.Contains(a.addr, ":"):
		case strings.Trim(a.addr, "0123456789") == "":
			errs = append(errs, fmt.Errorf("%s %s: missing colon before the port; write :%[2]s", a.name, a.addr))
		default:
			errs = append(errs, fmt.Errorf("%s %s: missing port; use a form such as :8080 or 10.0.0.1:8080",
				a.name, a.addr))
		}
	}
	missing := func(name, file string) {
		if o.hasTLS() && file == "" && o.ACME == "" {
			errs = append(errs, fmt.Errorf("%s is empty: %s", name, needsCert))
		}
	}
	missing("-tls.cert", o.Cert)
	missing("-tls.key", o.Key)
	errs = append(errs, o.validateACME(), o.validateProxiedListeners())
	if o.ClientCA != "" && !o.hasTLS() {
		errs = append(errs, errors.New("-tls.client-ca: needs -https or -rtsps"))
	}
	if o.ClientAuth == "optional" && o.ClientCA == "" {
		errs = append(errs, errors.New("-tls.client-auth optional: needs -tls.client-ca"))
	}
	if o.ClientAuth != "" && o.ClientAuth != "require" && o.ClientAuth != "optional" {
		errs = append(errs, fmt.Errorf("-tls.client-auth %q: must be require or optional", o.ClientAuth))
	}
	if !slices.Contains([]string{"", goHTTP2Server, ownHTTP2Server}, o.HTTP2Server) {
		errs = append(errs, fmt.Errorf("-https.http2-server %q: must be go or weir", o.HTTP2Server))
	}
	check := func(bad bool, name string, d time.Duration, want string) {
		if bad {
			errs = append(errs, fmt.Errorf("%s %v: must %s", name, d, want))
		}
	}
	check(o.RequestTimeout <= 0, "-request-timeout", o.RequestTimeout, "be more than 0")
	check(o.IdleTimeout <= 0, "-idle-timeout", o.IdleTimeout, "be more than 0")
	check(o.DrainDelay < 0, "-drain.delay", o.DrainDelay, "not be negative")
	check(o.DrainTimeout < 0, "-drain.timeout", o.DrainTimeout, "not be negative")
	return errors.Join(errs...)
}

// hasTLS reports whether a TLS listener is enabled.
func (o *Options) hasTLS() bool {
	return o.HTTPS != "" || o.RTSPS != "" || slices.ContainsFunc(o.Protocols, (*ProtocolListener).usesTLS)
}

// httpsProtocols returns the HTTP versions that the HTTPS listener offers in ALPN, in order of preference.
func (o *Options) httpsProtocols() []string {
	if o.DisableHTTP2 {
		return []string{"http/1.1"}
	}
	return []string{"h2", "http/1.1"}
}

// Trusted returns the addresses of all trusted proxies and load balancers.
func (o *Options) Trusted() []netip.Prefix {
	return append(o.Balancers(), o.TrustedProxies...)
}
