package origin

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/net/http/httpguts"

	"weir/passthrough/health"
	"weir/proxy"
)

// An originConfig is one parsed -origin or -source entry, or a discovered origin. Its host may resolve to
// several addresses, each of which is an origin. It is immutable.
type originConfig struct {
	raw    string // the entry as configured, including credentials
	name   string // host:port plus any base path; used in logs and to request this origin
	port   string
	url    *url.URL // includes credentials; the path is the base path, or a source's stream
	source string   // the path that a source serves; empty for an -origin

	paths      []string // canonical path prefixes of its pools
	weight     int
	max        int         // session limit; 0 means unlimited
	header     http.Header // added to HTTP requests; a Host header overrides the URL's host
	probe      health.Probe
	trust      tlsVerifyPolicy
	rank       int  // 0 if preferred; 1 for a backup -origin, or for the first backup of a source, and so on
	discovered bool // reported by an agent rather than configured

	lookupRequests chan struct{} // see requestLookup; capacity 1

	// Only for a source.
	always     bool
	transport  string     // overrides -splitter.transport
	backups    []string   // the targets of its backup URLs, each of which becomes an entry of its own
	listed     bool       // from a channel list, and in the table only while it is in use
	listServer netip.Addr // see source.List.Server

	given []string // names of the options that were set
}

// parseConfig parses URL#options. The errors never quote the input, because a malformed URL may have a password
// anywhere. The result is nil if the URL itself is invalid.
func parseConfig(raw string) (*originConfig, []error) {
	raw, options, _ := strings.Cut(raw, "#")
	if strings.Contains(options, "@") {
		return nil, []error{errors.New("write # in a user name or password as %23, and @ in an option as %40")}
	}
	if !strings.Contains(raw, "://") {
		return nil, []error{missingScheme(raw)}
	}
	u, err := url.Parse(raw)
	if err != nil {
		return nil, []error{errors.New(
			"not a URL (in a user name or password, write / ? # @ : and % as %2F %3F %23 %40 %3A and %25)")}
	}
	scheme, known := proxy.Schemes[u.Scheme]
	port := scheme.Port
	if port == "" || u.Opaque != "" {
		err := schemeError(slices.Collect(maps.Keys(defaultPorts())))
		if u.Scheme == "srt" {
			err = fmt.Errorf("%w; for SRT, use -source PATH=srt://HOST:PORT", err)
		} else if known && port == "" {
			err = fmt.Errorf("%w; for multicast, use -source /tv/one=udp://@239.1.1.1:5004", err)
		}
		return nil, []error{err}
	}
	if u.Hostname() == "" {
		return nil, []error{errors.New("no host")}
	}
	if strings.Contains(u.Hostname(), ",") {
		return nil, []error{errors.New("comma in the host; give each origin its own scheme, as in rtsp://a,rtsp://b")}
	}
	if p := u.Port(); p != "" {
		port = p
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, []error{fmt.Errorf("port %s is not between 1 and 65535", port)}
	}
	s := &originConfig{url: u, port: port, weight: 1, lookupRequests: make(chan struct{}, 1)}
	s.name = strings.TrimSuffix(s.hostport()+u.EscapedPath(), "/")
	return s, s.readOptions(options)
}

// defaultPorts returns the default port of each scheme that an -origin may have.
func defaultPorts() map[string]string {
	ports := map[string]string{}
	for name, s := range proxy.Schemes {
		if s.HTTP || s.Relayable {
			ports[name] = s.Port
		}
	}
	return ports
}

func schemeError(schemes []string) error {
	slices.Sort(schemes)
	return fmt.Errorf("must begin with one of %s", strings.Join(schemes, ":// ")+"://")
}

var errNoScheme = errors.New("rtsp:// or http:// is missing before the host")

// missingScheme returns the error for a URL without a scheme, and suggests one based on the address and port.
func missingScheme(raw string) error {
	host, _, _ := strings.Cut(raw, "/")
	if at, err := netip.ParseAddrPort(strings.TrimPrefix(host, "@")); err == nil && at.Addr().IsMulticast() {
		return errors.New("udp:// or rtp:// is missing before the multicast address")
	}
	_, port, _ := net.SplitHostPort(host)
	for scheme, usual := range defaultPorts() {
		if port == usual || port == "8"+usual || port == usual+"80" {
			return fmt.Errorf("%s:// is missing before the host", scheme)
		}
	}
	return errNoScheme
}

func (c *originConfig) hostport() string { return net.JoinHostPort(c.url.Hostname(), c.port) }
func (c *originConfig) isHTTP() bool     { return proxy.Schemes[c.url.Scheme].HTTP }
func (c *originConfig) isProbed() bool   { return c.probe.Kind != "off" }
func (c *originConfig) isBackup() bool   { return c.source == "" && c.rank > 0 }
func (c *originConfig) isTLS() bool      { return proxy.Schemes[c.url.Scheme].TLS }

// finishOrigin applies the checks and defaults that are specific to -origin.
func (c *originConfig) finishOrigin(raw string) (problems []error) {
	if !c.isHTTP() && !c.isRTSP() {
		problems = append(problems, errors.New("an origin is an RTSP or HTTP server; use -source to pull one stream"))
	}
	if ext := path.Ext(c.url.Path); ext == ".m3u8" || ext == ".mpd" {
		problems = append(problems,
			errors.New("an origin is a server, not a playlist; use -source to pull one stream"))
	}
	raw, _, _ = strings.Cut(raw, "#")
	if c.url.RawQuery != "" || c.url.ForceQuery || strings.Contains(c.url.EscapedPath(), "@") ||
		strings.HasSuffix(raw, "?") {
		problems = append(problems,
			errors.New("the base path must not contain ? or @ (in credentials, write ? @ / as %3F %40 %2F)"))
	}
	if c.probe.Kind == "describe" && c.probe.Path == "" {
		problems = append(problems, errors.New("probe: describe needs a path, as in describe:/live/clock"))
	}
	problems = append(problems, c.forbid("only valid for -source", "program", "transport")...)
	problems = append(problems, c.forbid("only valid for -source", sourceOptions...)...)
	if c.backups != nil {
		if c.rank = 1; !slices.Equal(c.backups, []string{""}) {
			problems = append(problems, errors.New("backup: takes no value, and is given once, for an -origin"))
		}
	}
	if len(c.paths) == 0 {
		c.paths = []string{"/"}
	}
	return problems
}

// forbid returns an error with the given reason for each of the named options that was set.
func (c *originConfig) forbid(reason string, names ...string) (problems []error) {
	for _, name := range names {
		if slices.Contains(c.given, name) {
			problems = append(problems, fmt.Errorf("%s: %s", name, reason))
		}
	}
	return problems
}

// sourceOptions lists the options that apply to a source as a whole, and not to an -origin or to one of its URLs.
var sourceOptions = []string{"always", "fallback", "name", "logo", "group", "tvg-id"}

// repeatableOptions lists the options that may appear more than once.
var repeatableOptions = []string{"path", "header", "backup"}

func (c *originConfig) readOptions(options string) (problems []error) {
	c.probe = c.defaultProbe()
	for option := range strings.SplitSeq(options, ",") {
		name, value, hasValue := strings.Cut(option, "=")
		if name = strings.TrimSpace(name); name == "" && !hasValue {
			continue
		}
		value, err := url.PathUnescape(value)
		switch {
		case err != nil:
			err = errors.New("write a literal % as %25")
		case slices.Contains(c.given, name) && !slices.Contains(repeatableOptions, name):
			err = errors.New("given twice")
		default:
			err = c.setOption(name, value, hasValue)
		}
		c.given = append(c.given, name)
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", optionName(name), err))
		}
	}
	if err := c.trust.check(c.isTLS()); err != nil {
		problems = append(problems, err)
	}
	return problems
}

// setOption applies one option. Its errors do not quote the value, which may be a secret header.
func (c *originConfig) setOption(name, value string, hasValue bool) (err error) {
	switch name {
	case "always", "fallback":
		if hasValue {
			return errors.New("takes no value")
		}
		c.always = c.always || name == "always"
	case "weight":
		c.weight, err = parseCount(value, 1000)
	case "max":
		c.max, err = parseCount(value, 1e6)
	case "path":
		err = c.addPath(value)
	case "header":
		err = c.addHeader(value)
	case "interface":
		err = c.setInterface(value)
	case "program":
		err = c.setProgram(value)
	case "ca":
		err = c.trust.readCA(value)
	case "fingerprint":
		err = c.trust.readFingerprint(value)
	case "probe":
		err = c.setProbe(value)
	case "transport":
		err = c.setTransport(value)
	case "backup":
		c.backups = append(c.backups, value)
	case "name", "logo", "group", "tvg-id": // read by source.Parse
		if strings.ContainsFunc(value, isControl) || !utf8.ValidString(value) {
			return errors.New("must be one line of UTF-8 text")
		}
	default:
		return errors.New("unknown option; use weight, path, max, ca, fingerprint, header, probe, " +
			"always, fallback, interface, program, transport, backup, name, logo, group or tvg-id")
	}
	return err
}

// optionName returns name if it is safe to print. Text that does not look like an option name might be part of a
// password.
func optionName(name string) string {
	if name == "" || len(name) > 20 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz-") != "" {
		return "an option"
	}
	return name
}

func parseCount(value string, limit int) (int, error) {
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 || n > limit {
		return 0, fmt.Errorf("must be a number from 1 to %d", limit)
	}
	return n, nil
}

func (c *originConfig) addPath(value string) error {
	path, err := proxy.CleanPath((&url.URL{Path: value}).EscapedPath())
	if err != nil || !strings.HasPrefix(value, "/") {
		return errors.New("must be a path like /vod/")
	}
	if slices.Contains(c.paths, path) {
		return errors.New("duplicate path")
	}
	c.paths = append(c.paths, path)
	return nil
}

// hopByHopHeaders lists the connection-level headers that the header= option must not set.
var hopByHopHeaders = []string{
	"Connection", "Content-Length", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

func (c *originConfig) addHeader(value string) error {
	name, content, ok := strings.Cut(value, ":")
	name, content = http.CanonicalHeaderKey(strings.TrimSpace(name)), strings.Trim(content, " \t")
	switch {
	case !c.isHTTP():
		return errors.New("only for http:// and https://")
	case !ok || !httpguts.ValidHeaderFieldName(name) || strings.ContainsFunc(content, isControl):
		return errors.New("must be Name: value")
	case slices.Contains(hopByHopHeaders, name):
		return errors.New("hop-by-hop headers cannot be set")
	}
	if c.header == nil {
		c.header = http.Header{}
	}
	c.header.Add(name, content)
	return nil
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

func (c *originConfig) setProbe(value string) error {
	if value == "off" {
		c.probe = health.Probe{Kind: value}
		return nil
	}
	p, err := health.ParseProbe(value)
	if err != nil {
		return err
	}
	if !c.isDialed() {
		return errors.New("this source has no server to probe")
	}
	if p.Kind != "tcp" && p.IsHTTP() != c.isHTTP() {
		return fmt.Errorf("the %s probe does not apply to %s://", p.Kind, c.url.Scheme)
	}
	c.probe = p
	return nil
}
