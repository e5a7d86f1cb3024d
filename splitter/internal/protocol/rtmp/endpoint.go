package rtmp

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"strings"

	"weir/proxy"
	"weir/splitter/internal/live"
)

// An endpoint is a stream at an RTMP server.
type endpoint struct {
	scheme, host string // host may have a port
	vhost        string // replaces the host name in tcUrl; may be empty
	app          string
	key          string // the stream name, which is often a secret
	user         *url.Userinfo
	tls          *tls.Config // nil for rtmp://
	auth         string      // the query of the current step of Adobe's authentication
	page, swf    string      // pageUrl and swfUrl; may be empty
	isSource     bool        // the stream is played, not published
	isOrigin     bool        // the server is an -origin
	onHandshake  func()      // may be nil
}

// keyUnescaper decodes the only characters of a stream key that a URL cannot hold as they are.
var keyUnescaper = strings.NewReplacer("%23", "#", "%20", " ", "%25", "%")

// splitURL returns the application and the stream key of a URL. The application is the first segment of the path, in
// which %2F stands for a slash. The key is the rest with the query, as it was written.
func splitURL(u *url.URL) (app, key string) {
	app, key, _ = strings.Cut(strings.TrimPrefix(cmp.Or(u.RawPath, u.EscapedPath()), "/"), "/")
	app, _ = url.PathUnescape(app) // it has been parsed
	return app, withQuery(keyUnescaper.Replace(key), u.RawQuery)
}

func withQuery(s, query string) string {
	switch {
	case query == "":
		return s
	case strings.Contains(s, "?"):
		return s + "&" + query
	}
	return s + "?" + query
}

func newEndpoint(u *url.URL, config *tls.Config) endpoint {
	app, key := splitURL(u)
	return endpoint{scheme: u.Scheme, host: u.Host, app: app, key: key, user: u.User, tls: config}
}

// linkEndpoint returns the endpoint of a link to a -source.
func linkEndpoint(l *proxy.Link) endpoint {
	e := newEndpoint(l.URL, l.TLS)
	e.page, e.swf = l.PageURL, l.SWFURL
	return e
}

// originEndpoint returns the endpoint of a link to an -origin, whose query may have a live.Connect. Its path is the
// client's, and so is not escaped, except that it cannot start a query. A slash in the stream name's query is escaped,
// since SRS would take what follows for the stream name.
func originEndpoint(l *proxy.Link) endpoint {
	e := linkEndpoint(l)
	c, query := live.CutConnect(l.URL.RawQuery)
	name := strings.TrimPrefix(strings.TrimPrefix(l.URL.Path, "/"+e.app), "/")
	for c.NameSegments > 0 && strings.Count(name, "/") >= c.NameSegments {
		segment, rest, _ := strings.Cut(name, "/")
		e.app, name = e.app+"/"+segment, rest
	}
	e.app = strings.ReplaceAll(e.app, "?", "%3F") + c.AppSuffix
	e.key = withQuery(strings.ReplaceAll(name, "?", "%3F"), strings.ReplaceAll(query, "/", "%2F"))
	e.vhost, e.isOrigin = c.Host, true
	return e
}

func (e *endpoint) tcURL() string {
	host := e.host
	if e.vhost != "" {
		_, port := e.hostPort()
		host = net.JoinHostPort(e.vhost, port)
	}
	return e.scheme + "://" + host + "/" + e.app
}

// flashVer returns the client's name. Wowza takes FMLE for an encoder, and by default demands a publisher's password of
// it. A source therefore has the name of a player, as in ffmpeg.
func (e *endpoint) flashVer() string {
	if e.isSource {
		return "LNX 9,0,124,2 (compatible; Weir)"
	}
	return "FMLE/3.0 (compatible; Weir)"
}

func (e *endpoint) hostPort() (host, port string) {
	u := url.URL{Host: e.host}
	return u.Hostname(), cmp.Or(u.Port(), proxy.Schemes[e.scheme].Port)
}

// streamName returns the key with the user and password, in the form that Weir and MediaMTX take. A server that has
// asked for Adobe's authentication does not get the password.
func (e *endpoint) streamName() string {
	password, ok := e.user.Password()
	if !ok || e.auth != "" {
		return e.key
	}
	return withQuery(e.key, url.Values{"user": {e.user.Username()}, "pass": {password}}.Encode())
}

// redirect moves e to a tcUrl that the server has named, which may be relative or empty. The key and the
// credentials go along, so only the port and the application may change.
func (e *endpoint) redirect(tcURL string) error {
	base := url.URL{Scheme: e.scheme, Host: e.host}
	base.Path, base.RawQuery, _ = strings.Cut("/"+e.app, "?")
	to, err := base.Parse(tcURL)
	if err == nil && e.vhost != "" && strings.EqualFold(to.Hostname(), e.vhost) {
		to.Host = net.JoinHostPort(base.Hostname(), to.Port())
	}
	switch {
	case err != nil, len(tcURL) > maxURL:
		return live.BadSourcef("the server redirects to an invalid URL")
	case to.Scheme != e.scheme, !strings.EqualFold(to.Hostname(), base.Hostname()):
		return live.BadSourcef("the server redirects to %.100q; Weir sends the stream key only to the scheme and the "+
			"host of the configured URL", to.Scheme+"://"+to.Host)
	}
	app := strings.Trim(to.Path, "/")
	if name, _, _ := strings.Cut(e.key, "?"); name != "" { // some servers name the stream too
		app = strings.TrimSuffix(app, "/"+name)
	}
	e.host, e.app, e.auth = to.Host, withQuery(app, to.RawQuery), ""
	return nil
}

// follow prepares e for the connection that a rejection asks for. It returns an error if that is final.
func (e *endpoint) follow(rejected *statusError) error {
	if to, ok := rejected.redirect(); ok {
		if e.isOrigin && e.isSource { // the pull follows it through the balancer
			return rejected
		}
		return e.redirect(to)
	}
	auth, err := nextAdobeQuery(e.user, e.auth, rejected.status.field(1, "description"))
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", err, rejected)
	case auth == "":
		return rejected
	}
	e.auth = auth
	return nil
}
