package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"weir/passthrough/report"
	"weir/proxy"
)

// parseConfig parses URL#options. The errors never quote the input, because a malformed URL may have a password
// anywhere. The result is nil if the URL itself is invalid.
func parseConfig(raw string, as role) (*Entry, []error) {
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
	return s, s.readOptions(options, as)
}

// DefaultPorts returns the default port of each scheme that an -origin may have.
func DefaultPorts() map[string]string {
	ports := map[string]string{}
	for name, s := range proxy.Schemes {
		if s.Protocol != "" {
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
	ports := DefaultPorts()
	for _, scheme := range slices.Sorted(maps.Keys(ports)) { // https has the port of rtmps
		usual := ports[scheme]
		if port == usual || port == "8"+usual || port == usual+"80" {
			return fmt.Errorf("%s:// is missing before the host", scheme)
		}
	}
	return errNoScheme
}

// finishOrigin applies the checks and defaults that are specific to -origin.
func (c *Entry) finishOrigin(raw string) (problems []error) {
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
	if c.Bucket != nil && c.AllowsWrites {
		problems = append(problems, errors.New("writes: not valid with s3, which signs only reads"))
	}
	if c.StripsPrefix && len(c.Paths) == 0 {
		problems = append(problems, errors.New("strip: needs a prefix to remove, as in #path=/tv,strip"))
	}
	if len(c.Paths) == 0 {
		c.Paths = []string{"/"}
	}
	return problems
}

// isBarePath reports whether raw is a file name such as /srv/www or ./www.
func isBarePath(raw string) bool {
	first, _, _ := strings.Cut(raw, "/")
	return raw != "" && slices.Contains([]string{"", ".", "..", "~"}, first) && !strings.Contains(raw, "//")
}

func parseOrigin(raw string) (*Entry, []error) {
	switch {
	case isFolderURL(raw):
		return parseFolder(raw)
	case isBarePath(raw):
		return nil, []error{errors.New("file:// is missing before the absolute path, as in file:///srv/www")}
	}
	return parseConfig(raw, originRole)
}

// ParseOrigins parses the -origin entries, in order.
func ParseOrigins(raws []string) (configs []*Entry, err error) {
	var errs []error
	seen := map[string]bool{} // protocol and name must be unique, since a dial can request an origin by name
	for _, raw := range raws {
		s, problems := parseOrigin(raw)
		if s != nil {
			s.Raw = raw
			problems = append(problems, s.finishOrigin(raw)...)
			key := s.Protocol() + " " + strings.ToLower(s.Name)
			if seen[key] {
				problems = append(problems, errors.New("given twice"))
			}
			seen[key] = true
		}
		shown := redactText(raw)
		if name, _, _ := strings.Cut(raw, "#"); isBarePath(raw) && !strings.ContainsAny(name, ":@?=") {
			shown = name
		}
		for _, err := range problems {
			errs = append(errs, fmt.Errorf("-origin %s: %w", shown, err))
		}
		configs = append(configs, s)
	}
	return configs, errors.Join(errs...)
}

// ParseDiscovered builds the configuration entry for a discovered origin. The host must be an IP address; only
// configured hostnames are resolved.
func ParseDiscovered(f report.DiscoveredOrigin) (*Entry, error) {
	s, problems := parseConfig(f.URL, originRole)
	if len(problems) > 0 {
		return nil, problems[0]
	}
	if _, ok := s.LiteralAddr(); !ok {
		return nil, &net.AddrError{Err: "not an IP address", Addr: s.URL.Hostname()}
	}
	s.URL = &url.URL{Scheme: s.URL.Scheme, Host: s.URL.Host}
	s.Bucket = nil // an agent must not obtain signatures
	s.Discovered, s.Rank, s.Weight = true, 0, min(max(1, f.Weight), maxWeight)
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
