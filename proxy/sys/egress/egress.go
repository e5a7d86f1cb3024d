// Package egress reaches origins through the forward proxy of HTTP_PROXY or HTTPS_PROXY. That takes an option, because
// those variables are often set for a whole machine, and their proxy is rarely sized for media.
package egress

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/net/http/httpproxy"
)

// A Proxy is a forward proxy that speaks plain HTTP.
type Proxy struct{ URL *url.URL }

// For returns the proxy for an origin, or nil if the origin is on loopback or in NO_PROXY.
func For(origin *url.URL) (*Proxy, error) {
	env, variable := httpproxy.FromEnvironment(), strings.ToUpper(origin.Scheme)+"_PROXY"
	value, isHTTP := map[string]string{"http": env.HTTPProxy, "https": env.HTTPSProxy}[origin.Scheme]
	u, err := env.ProxyFunc()(origin)
	switch {
	case !isHTTP:
		return nil, errors.New("only for http:// and https://")
	case value == "":
		return nil, fmt.Errorf("%s is not set", variable)
	case err != nil, u != nil && u.Scheme != "http":
		return nil, fmt.Errorf("%s must be an http:// URL", variable)
	case u == nil:
		return nil, nil
	}
	return &Proxy{u}, nil
}

// LogUnused logs that the given hosts are reached directly, if the environment names a proxy.
func LogUnused(log *zap.Logger, hosts []string) {
	if env := httpproxy.FromEnvironment(); env.HTTPProxy+env.HTTPSProxy != "" && len(hosts) > 0 {
		log.Info("HTTP_PROXY or HTTPS_PROXY is set, but applies only to an -origin or -vod with the option #proxy",
			zap.Int("direct_origins", len(hosts)), zap.String("first", hosts[0]))
	}
}

// Addr returns the host and port to dial.
func (p *Proxy) Addr() string { return net.JoinHostPort(p.URL.Hostname(), cmp.Or(p.URL.Port(), "80")) }

// header returns the header with the proxy's credentials, if it has any.
func (p *Proxy) header() http.Header {
	h := http.Header{}
	if user := p.URL.User; user != nil {
		password, _ := user.Password()
		h.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	return h
}

// Request returns req as it is written to the proxy: in absolute form (RFC 9112 §3.2.2), unless it goes through a
// tunnel. If p is nil, it returns req.
func (p *Proxy) Request(req *http.Request) *http.Request {
	if p == nil || req.URL.Scheme != "http" {
		return req
	}
	out, u := *req, *req.URL
	u.Opaque = "//" + u.Host + cmp.Or(u.Opaque, u.EscapedPath())
	out.URL, out.Header = &u, p.header()
	maps.Copy(out.Header, req.Header)
	return &out
}

var errLogin = errors.New("the proxy responds with 407; check the user and password in HTTP_PROXY")

// Check takes the result of a request through a proxy, and turns a refused login into an error.
func Check(res *http.Response, err error) (*http.Response, error) {
	if err == nil && res.StatusCode == http.StatusProxyAuthRequired {
		res.Body.Close() //nolint:errcheck // the response is discarded
		return nil, errLogin
	}
	return res, err
}

const maxConnectResponse = 64 << 10

// Tunnel turns c, a connection to the proxy, into one to the TLS server at addr (RFC 9110 §9.3.6).
func (p *Proxy) Tunnel(ctx context.Context, c net.Conn, addr string) error {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: addr}, Host: addr, Header: p.header()}
	if err := req.Write(c); err != nil {
		return fmt.Errorf("CONNECT at the proxy %s: %w", p.Addr(), err)
	}
	// The buffer takes no bytes of the server, which waits for the client's first.
	res, err := http.ReadResponse(bufio.NewReader(io.LimitReader(c, maxConnectResponse)), req)
	if err != nil {
		return fmt.Errorf("CONNECT at the proxy %s: %w", p.Addr(), cmp.Or(ctx.Err(), err))
	}
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("CONNECT at the proxy %s: status %d", p.Addr(), res.StatusCode)
	}
	return nil
}
