package live

import (
	"cmp"
	"errors"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"weir/proxy"
)

// A Connect is what an RTMP origin gets in the connect command, beyond what follows from a stream's path. The origin
// chooses its virtual host, its application and its checks by that, so it is part of the stream's identity. It stands
// at the start of StreamKey.Query, and thus reaches the other edges and processes that are asked for the stream.
type Connect struct {
	Host         string // the client's host name; empty for the origin's own
	AppSuffix    string // the end of the application that is not in the path, such as /_definst_ or a query
	NameSegments int    // how many segments of the path are the stream name; 0 for all but the first
}

// The query parameters of a Connect.
const appParameter, hostParameter, nameParameter = "weir-app", "weir-host", "weir-name"

var connectParameters = proxy.QueryFilter{appParameter, hostParameter, nameParameter}

// CutConnect splits the query of a key into its Connect and the rest.
func CutConnect(query string) (c Connect, rest string) {
	if rest = connectParameters.Strip(query); rest == query {
		return c, rest
	}
	values, _ := url.ParseQuery(query) // it returns the valid parameters
	c.Host, c.AppSuffix = values.Get(hostParameter), values.Get(appParameter)
	c.NameSegments, _ = strconv.Atoi(values.Get(nameParameter))
	return c, rest
}

// AddTo is the inverse of CutConnect.
func (c Connect) AddTo(query string) string {
	values := url.Values{}
	if c.Host != "" {
		values.Set(hostParameter, c.Host)
	}
	if c.AppSuffix != "" {
		values.Set(appParameter, c.AppSuffix)
	}
	if c.NameSegments > 0 {
		values.Set(nameParameter, strconv.Itoa(c.NameSegments))
	}
	return joinQueries(values.Encode(), query)
}

func joinQueries(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "&" + b
}

// Connect returns the Connect in k.
func (k StreamKey) Connect() Connect {
	c, _ := CutConnect(k.Query)
	return c
}

// HasConnect reports whether the Connect in k is not zero.
func (k StreamKey) HasConnect() bool { return connectParameters.Has(k.Query) }

// An RTMPRequest is the proxy.Viewer.Request of an RTMP client that has split its URL in another way than a zero
// Connect does. It still has the client's credentials.
type RTMPRequest struct {
	AppSuffix    string // without the query
	AppQuery     string
	NameSegments int
	NameQuery    string
}

var appSuffix = regexp.MustCompile(`(/_definst_)?(\.\.\.vhost\.\.\.[\w.-]+)?$`)

// AppSuffix returns the end of an application that origins do not count to the path: the default instance, and SRS's
// other way to write ?vhost=.
func AppSuffix(app string) string { return appSuffix.FindString(app) }

// PasswordParameters carry the user name and the password of an RTMP client, as in MediaMTX.
var PasswordParameters = proxy.QueryFilter{"user", "pass"}

// ConnectOf returns the Connect of a client that has passed Admitter.Check, and the part of query that belongs to the
// stream name.
func (r *Registry) ConnectOf(v *proxy.Viewer, query string) (c Connect, nameQuery string) {
	if v.Peer {
		return CutConnect(query)
	}
	if req, ok := v.Request.(*RTMPRequest); ok {
		c, query = Connect{AppSuffix: req.AppSuffix, NameSegments: req.NameSegments}, v.Taken.Strip(req.NameQuery)
		appQuery := v.Taken.Strip(req.AppQuery)
		if v.Taken != nil && v.Taken.Authorization {
			appQuery = PasswordParameters.Strip(appQuery)
		}
		if appQuery != "" {
			c.AppSuffix += "?" + appQuery
		}
	}
	if r.origins.KeepsHost() {
		c.Host = HostName(v)
	}
	return c, connectParameters.Strip(query)
}

// hostName allows no empty label, since SRS takes "...vhost..." for the start of a query.
var hostName = regexp.MustCompile(`^[\w-]{1,63}(\.[\w-]{1,63}){0,15}\.?$`)

// HostName returns the host name that a client has asked for. It returns "" for an address, which names only this edge.
// It keeps the case, by which SRS distinguishes virtual hosts.
func HostName(v *proxy.Viewer) string {
	name, _, _ := strings.Cut(v.Host, ":")
	if _, err := netip.ParseAddr(name); err == nil || !hostName.MatchString(name) {
		return ""
	}
	return name
}

// PullsOverRTMP reports whether the origins of path include an RTMP server.
func (r *Registry) PullsOverRTMP(path string) bool { return r.origins.PullsOverRTMP(path) }

// ViewerKey is KeyOf for the request of v, with its Connect if the stream may come from an RTMP origin. The key is
// guarded if v has a credential that a rule declares.
func (r *Registry) ViewerKey(v *proxy.Viewer, path, query string) StreamKey {
	if named := (StreamKey{path, query}); v.Peer && named.HasCredential() && headerOf(v, CredentialHeader) != "" {
		return named
	}
	c, query := r.connectFor(v, path, query)
	k := r.KeyOf(path, query, v.Taken)
	if c != (Connect{}) {
		k.Query = c.AddTo(k.Query)
	}
	return r.guard(v, k)
}

// connectFor is ConnectOf if the stream at path may come from an RTMP origin.
func (r *Registry) connectFor(v *proxy.Viewer, path, query string) (c Connect, nameQuery string) {
	c, nameQuery = r.ConnectOf(v, query)
	if c == (Connect{}) || !r.PullsOverRTMP(path) || r.ignoresQuery(path) {
		return Connect{}, query
	}
	return c, nameQuery
}

// ambiguousPath matches what RTMP servers cut off a path, or decode once more.
var ambiguousPath = regexp.MustCompile(`#|%[[:xdigit:]]{2}|/_definst_|\.\.\.vhost\.\.\.`)

// CheckRTMP returns an error if an RTMP origin could take k for another path than the one that access rules have seen.
func (k StreamKey) CheckRTMP() error {
	c := k.Connect()
	suffix, _, _ := strings.Cut(c.AppSuffix, "?")
	isValid := suffix == AppSuffix(suffix) && (c.Host == "" || hostName.MatchString(c.Host))
	switch {
	case ambiguousPath.MatchString(k.Path):
		return errors.New("the path has #, a double escape, or a misplaced _definst_ or ...vhost..., which an RTMP " +
			"origin may take for another path")
	case !isValid:
		return errors.New("invalid application or host name")
	case c.NameSegments != 1 && strings.ContainsAny(c.AppSuffix, "?."): // SRS extends the query to the last slash
		return errors.New("the stream name has a slash, which is ambiguous after an application with a query")
	}
	return nil
}

// QueryFor returns the query with which an origin is asked for k at u. The origin's own query replaces the viewer's.
func (k StreamKey) QueryFor(u *url.URL) string {
	if proxy.Schemes[u.Scheme].Protocol != "rtmp" {
		return cmp.Or(u.RawQuery, k.OriginQuery())
	}
	c, rest := CutConnect(k.Query)
	return c.AddTo(cmp.Or(u.RawQuery, rest))
}
