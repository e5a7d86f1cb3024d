// Package fetch is the HTTP client of live sources. It follows redirects and station lists without leaking the source's
// credentials, and recognizes the format of a stream by its content.
package fetch

import (
	"compress/gzip"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/forward"
	"weir/splitter/internal/live"
)

// A Client makes the HTTP requests of one source, including requests to other hosts that a redirect or a playlist
// points to. It starts with the connection in Link, which leads to the origin that the load balancer has chosen.
type Client struct {
	Link        *proxy.Link
	Log         *zap.Logger
	HTTP        http.Client
	linkUsed    atomic.Bool // the link's connection has been used
	inHandshake atomic.Bool // a TLS handshake has started and not completed
}

// dialTimeout limits the connections that a Client dials itself, as opposed to the one it gets in Client.Link.
const dialTimeout = 5 * time.Second

// NewClient returns a client for the source at l. log may be nil.
func NewClient(l *proxy.Link, log *zap.Logger) *Client {
	w := &Client{Link: l, Log: log}
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	w.HTTP.Transport = &http.Transport{
		DialContext: w.dial, DialTLSContext: w.dialTLS, Protocols: http1, DisableCompression: true,
	}
	w.HTTP.CheckRedirect = w.checkRedirect
	w.HTTP.Jar, _ = cookiejar.New(nil) // never fails without options
	return w
}

// dial is the transport's DialContext. It accepts SHOUTcast's "ICY 200 OK"; see forward.ICYConn.
func (w *Client) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := w.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &forward.ICYConn{Conn: c}, nil
}

func (w *Client) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	if w.isLinkAddr(addr) && w.linkUsed.CompareAndSwap(false, true) {
		return borrowedConn{w.Link.Conn}, nil
	}
	return (&net.Dialer{Timeout: dialTimeout, Control: w.checkDial}).DialContext(ctx, network, addr)
}

// isLinkAddr reports whether addr is the host and port of the source's own URL, w.Link.URL.
func (w *Client) isLinkAddr(addr string) bool {
	port := map[string]string{"http": "80", "https": "443"}[w.Link.URL.Scheme]
	if p := w.Link.URL.Port(); p != "" {
		port = p
	}
	return addr == net.JoinHostPort(w.Link.URL.Hostname(), port)
}

// dialTLS opens a TLS connection. It verifies the source's own server with the origin's TLS configuration, and any
// other server with the system's root certificates.
func (w *Client) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if w.isLinkAddr(addr) && w.Link.TLS != nil {
		config = w.Link.TLS.Clone()
	}
	c, err := w.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(c, config)
	w.inHandshake.Store(true)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close() //nolint:errcheck // the first error is returned
		return nil, err
	}
	w.inHandshake.Store(false)
	return &forward.ICYConn{Conn: secure}, nil
}

// A borrowedConn wraps the connection of a proxy.Link so that net/http cannot close it. Only the link's owner closes
// it, since the source may outlast its first HTTP connection.
type borrowedConn struct{ net.Conn }

// Close implements net.Conn.
func (c borrowedConn) Close() error { return c.SetDeadline(time.Now()) }

// Get requests u, and adds the headers in more, which may be nil. ctx also covers reading the body. It accepts status
// 200, and also 206 if more is set; it returns any other status as a *proxy.Refusal.
func (w *Client) Get(ctx context.Context, u *url.URL, more http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, errors.New("invalid URL")
	}
	req.Header.Set("User-Agent", "Weir")
	req.Header.Set("Icy-MetaData", "1") // requests now-playing titles from radio servers
	w.addCredentials(req)
	maps.Copy(req.Header, more)
	res, err := w.HTTP.Do(req)
	if bad := (*url.Error)(nil); errors.As(err, &bad) {
		if strings.Contains(bad.Err.Error(), "Location") { // the error quotes the header, which may hold a password
			return nil, live.BadSourcef("the response redirects to an invalid URL")
		}
		return nil, bad.Err // without the URL, which may hold a password
	}
	if err == nil && res.StatusCode != http.StatusOK && (more == nil || res.StatusCode != http.StatusPartialContent) {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return nil, statusError(res.StatusCode)
	}
	if err != nil {
		return nil, err
	}
	return decompress(res)
}

// decompress undoes gzip encoding. Some servers apply it to playlists although it was not requested.
func decompress(res *http.Response) (*http.Response, error) {
	if !strings.EqualFold(res.Header.Get("Content-Encoding"), "gzip") {
		return res, nil
	}
	z, err := gzip.NewReader(res.Body)
	if err != nil {
		res.Body.Close() //nolint:errcheck // the first error is returned
		return nil, live.BadSourcef("invalid gzip encoding in the response: %w", err)
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{z, res.Body}
	return res, nil
}

// OriginalURL returns the URL that was requested before any redirects led to req.
func OriginalURL(req *http.Request) *url.URL {
	for req.Response != nil {
		req = req.Response.Request
	}
	return req.URL
}

const maxRedirects = 10

// statusError converts an HTTP error status to a refusal.
func statusError(code int) error {
	reason := proxy.OriginBad
	switch code {
	case http.StatusNotFound, http.StatusGone:
		reason = proxy.NotFound
	case http.StatusUnauthorized, http.StatusForbidden:
		reason = proxy.OriginRefused
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		reason = proxy.OriginDown
	}
	return &proxy.Refusal{Reason: reason, Err: fmt.Errorf("%w %d %s", live.ErrHTTPStatus, code, http.StatusText(code))}
}
