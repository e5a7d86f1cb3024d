package catalog

import (
	"cmp"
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
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/source"
)

// parseConfig parses URL#options. The errors never quote the input, because a malformed URL may have a password
// anywhere. The result is nil if the URL itself is invalid.
func parseConfig(raw string) (*Entry, []error) {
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
		err := schemeError(slices.Collect(maps.Keys(DefaultPorts())))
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
	port = cmp.Or(u.Port(), port)
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, []error{fmt.Errorf("port %s is not between 1 and 65535", port)}
	}
	s := &Entry{URL: u, Port: port, Weight: 1}
	s.Name = strings.TrimSuffix(s.HostPort()+u.EscapedPath(), "/")
	return s, s.readOptions(options)
}

// DefaultPorts returns the default port of each scheme that an -origin may have.
func DefaultPorts() map[string]string {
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
	for scheme, usual := range DefaultPorts() {
		if port == usual || port == "8"+usual || port == usual+"80" {
			return fmt.Errorf("%s:// is missing before the host", scheme)
		}
	}
	return errNoScheme
}

// finishOrigin applies the checks and defaults that are specific to -origin.
func (c *Entry) finishOrigin(raw string) (problems []error) {
	if !c.IsHTTP() && !c.IsRTSP() {
		problems = append(problems, errors.New("an origin is an RTSP or HTTP server; use -source to pull one stream"))
	}
	if ext := path.Ext(c.URL.Path); ext == ".m3u8" || ext == ".mpd" {
		problems = append(problems,
			errors.New("an origin is a server, not a playlist; use -source to pull one stream"))
	}
	raw, _, _ = strings.Cut(raw, "#")
	hasQuery := c.URL.RawQuery != "" || c.URL.ForceQuery || strings.HasSuffix(raw, "?")
	if hasQuery || strings.Contains(c.URL.EscapedPath(), "@") {
		problems = append(problems,
			errors.New("the base path must not contain ? or @ (in credentials, write ? @ / as %3F %40 %2F)"))
	}
	if c.Probe.Kind == "describe" && c.Probe.Path == "" {
		problems = append(problems, errors.New("probe: describe needs a path, as in describe:/live/clock"))
	}
	problems = append(problems, c.forbid("only valid for -source", "program", "transport", "variants")...)
	problems = append(problems, c.forbid("only valid for -source", sourceOptions...)...)
	if c.backups != nil {
		c.Rank = 1
		if !slices.Equal(c.backups, []string{""}) {
			problems = append(problems, errors.New("backup: takes no value, and is given once, for an -origin"))
		}
	}
	if len(c.Paths) == 0 {
		c.Paths = []string{"/"}
	}
	return problems
}

// forbid returns an error with the given reason for each of the named options that was set.
func (c *Entry) forbid(reason string, names ...string) (problems []error) {
	for _, name := range names {
		if slices.Contains(c.given, name) {
			problems = append(problems, fmt.Errorf("%s: %s", name, reason))
		}
	}
	return problems
}

// sourceOptions lists the options that apply to a source as a whole, and not to an -origin or to one of its URLs.
var sourceOptions = []string{
	"always", "fallback", "name", "logo", "group", "tvg-id", "lang", "audio", "captions", "timeshift",
}

// repeatableOptions lists the options that may appear more than once.
var repeatableOptions = []string{"path", "header", "backup", "audio", "captions"}

func (c *Entry) readOptions(options string) (problems []error) {
	c.Probe = c.defaultProbe()
	for option := range strings.SplitSeq(options, ",") {
		name, value, hasValue := strings.Cut(option, "=")
		name = strings.TrimSpace(name)
		if name == "" && !hasValue {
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
	if slices.Contains(strings.Split(options, ","), "audio=off") {
		problems = append(problems, c.forbid("not valid with audio=off, which would mute publishers", "fallback")...)
	}
	if err := c.trust.check(c.IsTLS()); err != nil {
		problems = append(problems, err)
	}
	return problems
}

// setOption applies one option. Its errors do not quote the value, which may be a secret header.
func (c *Entry) setOption(name, value string, hasValue bool) (err error) {
	switch name {
	case "always", "fallback", "writes":
		if hasValue {
			return errors.New("takes no value")
		}
		c.Always = c.Always || name == "always"
		c.AllowsWrites = c.AllowsWrites || name == "writes"
	case "weight":
		c.Weight, err = parseCount(value, 1000)
	case "max":
		c.Max, err = parseCount(value, 1e6)
	case "variants":
		c.Variants, err = parseCount(value, 8)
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
	case "lang", "audio", "captions":
		err = source.CheckTrackOption(name, value)
	case "timeshift":
		_, err = source.ParseTimeshift(value)
	case "name", "logo", "group", "tvg-id": // read by source.Parse
		if strings.ContainsFunc(value, isControl) || !utf8.ValidString(value) {
			return errors.New("must be one line of UTF-8 text")
		}
	default:
		return errors.New("unknown option; use weight, path, max, ca, fingerprint, header, probe, writes, " +
			"always, fallback, interface, program, transport, variants, backup, name, logo, group, tvg-id, " +
			"lang, audio, captions or timeshift")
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

func (c *Entry) addPath(value string) error {
	path, err := proxy.CleanPath((&url.URL{Path: value}).EscapedPath())
	if err != nil || !strings.HasPrefix(value, "/") {
		return errors.New("must be a path like /vod/")
	}
	if slices.Contains(c.Paths, path) {
		return errors.New("duplicate path")
	}
	c.Paths = append(c.Paths, path)
	return nil
}

// hopByHopHeaders lists the connection-level headers that the header= option must not set.
var hopByHopHeaders = []string{
	"Connection", "Content-Length", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
}

func (c *Entry) addHeader(value string) error {
	name, content, ok := strings.Cut(value, ":")
	name, content = http.CanonicalHeaderKey(strings.TrimSpace(name)), strings.Trim(content, " \t")
	switch {
	case !c.IsHTTP():
		return errors.New("only for http:// and https://")
	case !ok || !httpguts.ValidHeaderFieldName(name) || strings.ContainsFunc(content, isControl):
		return errors.New("must be Name: value")
	case slices.Contains(hopByHopHeaders, name):
		return errors.New("hop-by-hop headers cannot be set")
	}
	if c.Header == nil {
		c.Header = http.Header{}
	}
	c.Header.Add(name, content)
	return nil
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

func (c *Entry) setProbe(value string) error {
	if value == "off" {
		c.Probe = health.Probe{Kind: value}
		return nil
	}
	p, err := health.ParseProbe(value)
	if err != nil {
		return err
	}
	if !c.IsDialed() {
		return errors.New("this source has no server to probe")
	}
	if p.Kind != "tcp" && p.IsHTTP() != c.IsHTTP() {
		return fmt.Errorf("the %s probe does not apply to %s://", p.Kind, c.URL.Scheme)
	}
	c.Probe = p
	return nil
}

// ParseOrigins parses the -origin entries, in order.
func ParseOrigins(raws []string) (configs []*Entry, err error) {
	var errs []error
	seen := map[string]bool{} // protocol and name must be unique, since a dial can request an origin by name
	for _, raw := range raws {
		s, problems := parseConfig(raw)
		if s != nil {
			s.Raw = raw
			problems = append(problems, s.finishOrigin(raw)...)
			key := fmt.Sprint(s.IsHTTP(), strings.ToLower(s.Name))
			if seen[key] {
				problems = append(problems, errors.New("given twice"))
			}
			seen[key] = true
		}
		for _, err := range problems {
			errs = append(errs, fmt.Errorf("-origin %s: %w", redactText(raw), err))
		}
		configs = append(configs, s)
	}
	return configs, errors.Join(errs...)
}

// maxWeight is the largest weight that -origin accepts.
const maxWeight = 1000

// ParseDiscovered builds the configuration entry for a discovered origin. The host must be an IP address; only
// configured hostnames are resolved.
func ParseDiscovered(f report.DiscoveredOrigin) (*Entry, error) {
	s, problems := parseConfig(f.URL)
	if len(problems) > 0 {
		return nil, problems[0]
	}
	if _, ok := s.LiteralAddr(); !ok {
		return nil, &net.AddrError{Err: "not an IP address", Addr: s.URL.Hostname()}
	}
	s.URL = &url.URL{Scheme: s.URL.Scheme, Host: s.URL.Host}
	s.Discovered, s.Weight = true, min(max(1, f.Weight), maxWeight)
	for _, p := range f.Paths {
		if err := s.addPath(p); err != nil {
			return nil, err
		}
	}
	if len(s.Paths) == 0 {
		s.Paths = []string{"/"}
	}
	slices.Sort(s.Paths)
	return s, nil
}
