package catalog

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"strings"

	"weir/passthrough/health"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/protocol/s3"
	"weir/proxy/sys/egress"
)

// An Entry is one parsed -origin or -source entry, or a discovered origin. Its host may resolve to
// several addresses, each of which is an origin. It is immutable.
type Entry struct {
	Raw    string // the entry as configured, including credentials
	Name   string // host:port plus any base path; used in logs and to request this origin
	Port   string
	URL    *url.URL // includes credentials; the path is the base path, or a source's stream
	Source string   // the path that a source serves; empty for an -origin
	Folder string   // the directory of a file:// origin, whose URL has no path

	Paths      []string // canonical path prefixes of its pools
	Weight     int
	Max        int         // session limit; 0 means unlimited
	Header     http.Header // added to HTTP requests; a Host header overrides the URL's host
	Probe      health.Probe
	trust      tlsVerifyPolicy
	Rank       int  // 0 if preferred; 1 for a backup -origin, or for the first backup of a source, and so on
	Discovered bool // reported by an agent rather than configured

	StripsPrefix bool // the origin's paths lack the prefix of the pool
	AllowsWrites bool // every client's writes get the edge's credentials

	Fallback string // the rooted name of a folder's page for the paths that nothing has; may be empty

	PageURL, SWFURL string // see proxy.Link

	Bucket    *s3.Bucket    // signs its requests; nil without the option s3
	UsesProxy bool          // it has the option proxy
	Proxy     *egress.Proxy // nil if it is dialed directly

	// Only for a source.
	Always       bool
	Transport    string     // overrides -splitter.transport
	Variants     int        // see proxy.Link.MaxVariants
	backups      []string   // the targets of its backup URLs, each of which becomes an entry of its own
	listedTarget string     // empty unless it comes from a channel list
	ListServer   netip.Addr // see source.List.Server
	HasListLimit bool       // its list has source.List.MaxPulls
}

// HostPort returns the host and port of the URL.
func (c *Entry) HostPort() string { return net.JoinHostPort(c.URL.Hostname(), c.Port) }

// LiteralAddr returns the entry's host as an IP address, if it is one.
func (c *Entry) LiteralAddr() (netip.Addr, bool) {
	addr, err := netip.ParseAddr(c.URL.Hostname())
	return addr, err == nil
}

// Protocol returns the scheme without regard to TLS, "http" for a folder, or "" if the entry joins no pool.
func (c *Entry) Protocol() string {
	if c.IsFolder() {
		return "http"
	}
	return proxy.Schemes[c.URL.Scheme].Protocol
}

// IsHTTP reports whether the URL is http:// or https://, or names a folder.
func (c *Entry) IsHTTP() bool { return c.Protocol() == "http" }

// IsFolder reports whether the entry is a local folder.
func (c *Entry) IsFolder() bool { return c.Folder != "" }

// IsRTSP reports whether the URL is rtsp:// or rtsps://.
func (c *Entry) IsRTSP() bool { return proxy.Schemes[c.URL.Scheme].Relayable }

// IsDialed reports whether the balancer connects to a server. If not, the source comes in UDP datagrams.
func (c *Entry) IsDialed() bool { return proxy.Schemes[c.URL.Scheme].Dialed }

// IsTLS reports whether the URL's scheme uses TLS.
func (c *Entry) IsTLS() bool { return proxy.Schemes[c.URL.Scheme].TLS }

// IsListed reports whether the entry comes from a channel list.
func (c *Entry) IsListed() bool { return c.listedTarget != "" }

// IsProbed reports whether the entry has a health check.
func (c *Entry) IsProbed() bool { return c.Probe.Kind != "off" }

// IsBackup reports whether the entry is a backup -origin.
func (c *Entry) IsBackup() bool { return c.Source == "" && c.Rank > 0 }

// HasCredentials reports whether the edge logs in to the origin.
func (c *Entry) HasCredentials() bool {
	return c.URL.User != nil || c.Header["Authorization"] != nil || c.Bucket != nil
}

// A Key identifies a configured origin across changes of its options.
type Key struct {
	protocol string
	source   string
	name     string
}

// Key returns the identity of the entry.
func (c *Entry) Key() Key { return Key{c.Protocol(), c.Source, c.Name} }

// IsSameTarget reports whether c and old have the same probe, proxy and URL, apart from credentials.
func (c *Entry) IsSameTarget(old *Entry) bool {
	a, b := *c.URL, *old.URL
	a.User, b.User = nil, nil
	return a == b && c.UsesProxy == old.UsesProxy && reflect.DeepEqual(c.Probe, old.Probe)
}

// strippedPrefix returns the part of a canonical path that the origin does not get: the longest of Paths, or "".
func (c *Entry) strippedPrefix(path string) (longest string) {
	if !c.StripsPrefix {
		return ""
	}
	for _, prefix := range c.Paths {
		if pathrule.IsUnder(path, prefix) && len(prefix) > len(longest) {
			longest = prefix
		}
	}
	return strings.TrimSuffix(longest, "/")
}

// strip returns escaped without the strippedPrefix of its canonical form. The rest keeps its escaping, unless the
// prefix has an unusual one.
func (c *Entry) strip(escaped, canonical string) string {
	prefix := c.strippedPrefix(canonical)
	if prefix == "" {
		return escaped
	}
	if written := escapePath(prefix); pathrule.IsUnder(escaped, written) {
		return escaped[len(written):]
	}
	return escapePath(canonical[len(prefix):])
}

func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// Target returns the URL to request from this origin for an escaped path. A source always uses its own URL.
func (c *Entry) Target(escaped string) *url.URL {
	u := *c.URL
	if c.Source != "" {
		return &u
	}
	if u.Path == "" {
		u.Path = "/" // otherwise JoinPath returns a relative path
	}
	path, _ := url.PathUnescape(escaped)
	return u.JoinPath(c.strip(escaped, path))
}

// HTTPURL returns the URL to request from this origin for u. It appends the path with its original escaping. A source
// always uses its own URL.
func (c *Entry) HTTPURL(u *url.URL) *url.URL {
	out := *c.URL
	if c.IsFolder() {
		out.Path = u.Path[len(c.strippedPrefix(u.Path)):]
	} else if c.Source == "" {
		path := strings.TrimSuffix(out.EscapedPath(), "/") + c.strip(proxy.OriginalPath(u), u.Path)
		proxy.SetPath(&out, cmp.Or(path, "/"))
	}
	return &out
}

// ProbeURL returns the base URL for the origin's probe. For a source, a probe path replaces the source's own path and
// query.
func (c *Entry) ProbeURL() *url.URL {
	u := *c.URL
	if c.Source != "" && c.Probe.Path != "" {
		u.Path, u.RawPath, u.RawQuery = "", "", ""
	}
	return &u
}

// Redact removes the origin's credentials from arbitrary text. A short password may also mask unrelated text, which is
// better than leaking it.
func (c *Entry) Redact(text string) string {
	var secrets []string
	for _, q := range []string{c.URL.RawQuery, c.Probe.Query} {
		if q != "" {
			secrets = append(secrets, "?"+q, "")
		}
	}
	if user := c.URL.User; user != nil {
		secrets = append(secrets, user.String()+"@", "")
		if password, _ := user.Password(); password != "" {
			secrets = append(secrets, password, "***", url.QueryEscape(password), "***",
				url.PathEscape(password), "***")
		}
	}
	if c.Source != "" && c.IsDialed() && len(c.URL.Path) > 1 { // some cameras put the password in the path
		secrets = append(secrets, c.URL.EscapedPath(), "/***", c.URL.Path, "/***")
	}
	if c.Source != "" && len(c.Probe.Path) > 1 {
		secrets = append(secrets, c.Probe.Path, "/***")
	}
	return strings.NewReplacer(secrets...).Replace(text)
}

// RewriteLocation turns Location and Content-Location headers that point to the origin into paths on the edge, without
// the origin's base path. Other URLs are unchanged. host is the Host header that was sent to the origin, or empty for
// its address. requested is the canonical path at the edge, whose stripped prefix is restored.
func (c *Entry) RewriteLocation(h http.Header, host, requested string) {
	for _, name := range []string{"Location", "Content-Location"} {
		if v := h[name]; len(v) > 0 && v[0] != "" {
			h.Set(name, c.localURL(v[0], host, requested))
		}
	}
}

func (c *Entry) localURL(raw, host, requested string) string {
	u, err := url.Parse(raw)
	if err != nil || u.Opaque != "" || u.Host == "" && !strings.HasPrefix(u.Path, "/") {
		return raw // not an HTTP URL, or relative to the request
	}
	if u.Host != "" && !c.isSameServer(u) && !strings.EqualFold(u.Host, host) {
		return raw
	}
	path, ok := c.LocalPath(u.EscapedPath(), requested)
	if !ok {
		return raw
	}
	rest := &url.URL{RawQuery: u.RawQuery, ForceQuery: u.ForceQuery, Fragment: u.Fragment, RawFragment: u.RawFragment}
	return path + rest.String()
}

// LocalPath is the inverse of HTTPURL for an escaped path. It restores the prefix that is stripped from the canonical
// path beside. ok is false for a path outside the base path.
func (c *Entry) LocalPath(escaped, beside string) (local string, ok bool) {
	if c.HasForwardedPrefix(escaped) && c.strippedPrefix(beside) != "" {
		return escaped, true
	}
	rest, ok := strings.CutPrefix(escaped, strings.TrimSuffix(c.URL.EscapedPath(), "/"))
	if !ok || rest != "" && rest[0] != '/' {
		return "", false
	}
	// Use exactly one leading slash, because two would start a host name.
	return "/" + strings.TrimLeft(escapePath(c.strippedPrefix(beside))+rest, "/"), true
}

// HasForwardedPrefix reports whether an escaped path starts with the X-Forwarded-Prefix of the option header, rather
// than with the base path. The origin has then restored the stripped prefix itself.
func (c *Entry) HasForwardedPrefix(escaped string) bool {
	startsWith := func(prefix string) bool {
		prefix = strings.Trim(prefix, "/")
		return prefix != "" && pathrule.IsUnder(escaped, "/"+prefix)
	}
	return c.StripsPrefix && startsWith(c.Header.Get("X-Forwarded-Prefix")) && !startsWith(c.URL.EscapedPath())
}

// MovesPaths reports whether a file has another path at the origin than at the edge.
func (c *Entry) MovesPaths() bool { return c.StripsPrefix || len(c.URL.Path) > 1 }

func (c *Entry) isSameServer(u *url.URL) bool {
	scheme := cmp.Or(u.Scheme, c.URL.Scheme)
	port := cmp.Or(u.Port(), proxy.Schemes[scheme].Port)
	return strings.EqualFold(u.Hostname(), c.URL.Hostname()) && port == c.Port
}
