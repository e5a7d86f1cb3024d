// Package keys says which requests are about the same thing: paths, queries and hosts as they go upstream, and as the
// cache finds objects by them.
package keys

import (
	"net/http"
	"strings"

	"weir/proxy"
)

// A Key names what is asked for: requests of one key are answered by the same
// object, Vary aside. It is what goes upstream of path, query and Host, as the viewer
// wrote it: /a+b and /a%2Bb are two files to some origins, and signatures cover each byte.
type Key struct {
	ID    string // name?query, after the host and a NUL if the host is part of it; the name as by OfPath
	Query string // as it came, without what is ignored
}

// Rules are how keys are made.
type Rules struct {
	Host   bool              // the viewer's Host is part of the key, and goes upstream
	Ignore proxy.QueryFilter // dropped from queries
}

// DefaultIgnore are the query parameters that say who watches, by what right or
// where from, but not what: all viewers share an object in spite of them. Names
// that some origin chooses content by stay (v, t, st, start, id, key, hash), and
// so do signatures that only the origin itself can check (X-Amz-*, md5).
var DefaultIgnore = proxy.QueryFilter{
	// Credentials: of any kind, Akamai, CloudFront, Wowza and Nimble Streamer.
	"token", "access_token", "auth_token", "jwt", "sig", "signature", "exp", "expires",
	"hdnea", "hdnts", "hdntl", "__gda__",
	"policy", "key-pair-id",
	"wowzatoken*", "wmsauthsign",
	// Sessions, and what players tell of themselves (CTA-5004).
	"session", "sessionid", "session_id", "sid", "wowzasessionid", "nimblesessionid", "cmcd",
	// Campaigns, and jQuery's way around caches.
	"utm_*", "fbclid", "gclid", "dclid", "gbraid", "wbraid", "msclkid", "_ga", "_gl",
	"_",
}

// Of returns the key of a request.
func (r *Rules) Of(req *http.Request) Key {
	host := ""
	if r.Host {
		host = NormalizeHost(req.Host, req.TLS != nil)
	}
	k := r.From(host, NameOf(req.URL.Path, req.URL.RawPath), req.URL.RawQuery)
	if req.URL.ForceQuery && req.URL.RawQuery == "" {
		k.ID += "?" // it goes upstream, too
	}
	return k
}

// From is Of for what is no request: a name, a query as it came, and a host as by
// HostOf. It allocates nothing where there is neither host nor query.
func (r *Rules) From(host, name, query string) Key {
	id := EscapePath(name)
	query = r.Ignore.Strip(query)
	if query != "" {
		id += "?" + query
	}
	if r.Host {
		id = host + "\x00" + id
	}
	return Key{ID: id, Query: query}
}

// Stream is what streams, and the newest versions of playlists, are known by: the
// id without what blocking requests add to it. Of segments it may have a query more.
func (k Key) Stream() string { return trimHLSDirectives(k.ID) }

// Host is the key's part of a Host, as by HostOf; "" if hosts are not told apart.
func (k Key) Host() string { return strings.TrimSuffix(HostPrefix(k.ID), "\x00") }

// HostIn returns what an id or a stream's name begins with before its path: a host
// and a NUL, or nothing.
func HostPrefix(id string) string { return id[:strings.IndexByte(id, 0)+1] }

// Unhosted is an id or a stream's name without its host.
func TrimHost(id string) string { return id[len(HostPrefix(id)):] }

// A Target is what is asked for of a host: a name, and a query as it came. The zero target
// is none.
type Target struct{ Path, Query string }

// String is the target as an id has it: no "?" of a path is taken for a query's.
func (t Target) String() string {
	if t.Query == "" {
		return EscapePath(t.Path)
	}
	return EscapePath(t.Path) + "?" + t.Query
}

// TargetIn reads what String has written.
func ParseTarget(s string) Target {
	path, query, _ := strings.Cut(s, "?")
	if !IsRaw(path) {
		path = pathUnescaper.Replace(path)
	}
	return Target{path, query}
}

var (
	pathEscaper   = strings.NewReplacer("%", "%25", "?", "%3F")
	pathUnescaper = strings.NewReplacer("%25", "%", "%3F", "?")
)

// OfPath returns a name as it stands in an id: a path is decoded but for "%" and "?", so
// that no path can be taken for a path with a query.
func EscapePath(name string) string {
	if strings.ContainsAny(name, "%?") && !IsRaw(name) {
		return pathEscaper.Replace(name)
	}
	return name
}

// HostOf returns the one form of a Host field: in lower case, without the port
// that goes without saying.
func NormalizeHost(host string, tls bool) string {
	port := ":80"
	if tls {
		port = ":443"
	}
	return strings.TrimSuffix(strings.ToLower(host), port)
}

// plain is a key without what blocking requests add to it.
func trimHLSDirectives(id string) string {
	path, query, ok := strings.Cut(id, "?")
	if !ok {
		return id
	}
	var rest []string
	for p := range strings.SplitSeq(query, "&") {
		if !strings.HasPrefix(p, "_HLS_") {
			rest = append(rest, p)
		}
	}
	if len(rest) == 0 {
		return path
	}
	return path + "?" + strings.Join(rest, "&")
}
