// Package fetch is the HTTP client of live sources. It follows redirects and station lists without leaking the source's
// credentials, and recognizes the format of a stream by its content.
package fetch

import (
	"cmp"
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
	"weir/proxy/protocol/forward"
	"weir/splitter/internal/live"
)

// A SourceHTTPClient makes the HTTP requests of one source, including requests to other hosts that a redirect or a
// playlist points to. It starts with the connection in Link, which leads to the origin that the load balancer has
// chosen.
type SourceHTTPClient struct {
	Link          *proxy.Link
	Log           *zap.Logger
	Expected      live.ExpectedTracks  // as in live.OpenSourceOptions
	Feed          *live.Feed           // likewise
	FailbackDelay time.Duration        // likewise
	OnMayBurst    func()               // likewise
	History       *live.SegmentHistory // likewise, but never nil
	Cadence       *live.Cadence        // likewise
	HTTP          http.Client
	tlsSessions   tls.ClientSessionCache // of other servers than that of Link
	entry         listEntry              // the last one with headers that Open has followed
	linkUsed      atomic.Bool            // the link's connection has been used
	inHandshake   atomic.Bool            // a TLS handshake has started and not completed
}

// dialTimeout limits the connections that a SourceHTTPClient dials itself, as opposed to the one in its Link.
const dialTimeout = 5 * time.Second

// maxTLSSessions is enough for the hosts of playlists, segments and keys.
const maxTLSSessions = 4

// maxIdleConns keeps the connections of segments that are fetched at once, and thus their TCP windows.
const maxIdleConns = 4

// NewSourceHTTPClient returns a client for the source at l. log may be nil.
func NewSourceHTTPClient(l *proxy.Link, log *zap.Logger) *SourceHTTPClient {
	w := &SourceHTTPClient{Link: l, Log: log, History: new(live.SegmentHistory), Cadence: new(live.Cadence)}
	w.tlsSessions = tls.NewLRUClientSessionCache(maxTLSSessions)
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	w.HTTP.Transport = &http.Transport{
		DialContext: w.dial, DialTLSContext: w.dialTLS, Protocols: http1, DisableCompression: true,
		MaxIdleConnsPerHost: maxIdleConns,
	}
	w.HTTP.CheckRedirect = w.checkRedirect
	w.HTTP.Jar, _ = cookiejar.New(nil) // never fails without options
	return w
}

// dial is the transport's DialContext. It accepts SHOUTcast's "ICY 200 OK"; see forward.ICYConn.
func (hc *SourceHTTPClient) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := hc.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &forward.ICYConn{Conn: c}, nil
}

func (hc *SourceHTTPClient) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	if hc.isLinkAddr(addr) && hc.linkUsed.CompareAndSwap(false, true) {
		return nopCloseConn{hc.Link.Conn}, nil
	}
	return (&net.Dialer{Timeout: dialTimeout, Control: hc.checkDial}).DialContext(ctx, network, addr)
}

// isLinkAddr reports whether addr is the host and port of the source's own URL, hc.Link.URL.
func (hc *SourceHTTPClient) isLinkAddr(addr string) bool {
	port := cmp.Or(hc.Link.URL.Port(), proxy.Schemes[hc.Link.URL.Scheme].Port)
	return addr == net.JoinHostPort(hc.Link.URL.Hostname(), port)
}

// dialTLS opens a TLS connection. It verifies the source's own server with the origin's TLS configuration, and any
// other server with the system's root certificates.
func (hc *SourceHTTPClient) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(addr)
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, ClientSessionCache: hc.tlsSessions}
	if hc.isLinkAddr(addr) && hc.Link.TLS != nil {
		config = hc.Link.TLS.Clone()
	}
	c, err := hc.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(c, config)
	hc.inHandshake.Store(true)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close() //nolint:errcheck // the first error is returned
		return nil, err
	}
	hc.inHandshake.Store(false)
	return &forward.ICYConn{Conn: secure}, nil
}

// A nopCloseConn wraps the connection of a proxy.Link so that net/http cannot close it. Only the link's owner closes
// it, since the source may outlast its first HTTP connection.
type nopCloseConn struct{ net.Conn }

// Close implements net.Conn.
func (c nopCloseConn) Close() error { return c.SetDeadline(time.Now()) }

// Get requests u, and adds the headers in more, which may be nil. ctx also covers reading the body. It accepts status
// 200, and also 206 if more is set; it returns any other status as a *proxy.Refusal.
func (hc *SourceHTTPClient) Get(ctx context.Context, u *url.URL, more http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, errors.New("invalid URL")
	}
	req.Header.Set("User-Agent", "Weir")
	req.Header.Set("Icy-MetaData", "1") // requests now-playing titles from radio servers
	hc.addCredentials(req)
	maps.Copy(req.Header, more)
	res, err := hc.HTTP.Do(req)
	if err != nil {
		cause := errors.Unwrap(err)                      // Do returns a *url.Error, whose URL may hold a password
		if strings.Contains(cause.Error(), "Location") { // the error quotes the header, which may hold one too
			return nil, live.BadSourcef("the response redirects to an invalid URL")
		}
		return nil, cause
	}
	if res.StatusCode != http.StatusOK && (more == nil || res.StatusCode != http.StatusPartialContent) {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return nil, statusError(res.StatusCode)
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
	return &proxy.Refusal{Reason: reason, Err: fmt.Errorf("%w %w", live.ErrHTTPStatus, httpStatus(code))}
}

// An httpStatus is the status code in the error of statusError.
type httpStatus int

func (s httpStatus) Error() string { return fmt.Sprintf("%d %s", int(s), http.StatusText(int(s))) }
