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

// A web asks over HTTP for what one source needs, also at other servers if it is sent there. Its first connection is
// the link's, whose origin was chosen.
type Client struct {
	Link        *proxy.Link
	Log         *zap.Logger
	HTTP        http.Client
	linkUsed    atomic.Bool // the link's connection
	inHandshake atomic.Bool // a handshake of TLS has begun, and not succeeded
}

// dialTime is how long connections besides the link's may take.
const dialTimeout = 5 * time.Second

// NewClient returns a client for the source at l. log may be nil.
func NewClient(l *proxy.Link, log *zap.Logger) *Client {
	w := &Client{Link: l, Log: log}
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	w.HTTP.Transport = &http.Transport{DialContext: w.dial, DialTLSContext: w.dialTLS, Protocols: http1, DisableCompression: true}
	w.HTTP.CheckRedirect = w.checkRedirect
	w.HTTP.Jar, _ = cookiejar.New(nil) // it never fails
	return w
}

// dial is that of a transport. Some servers answer as none of HTTP does (forward.ICYConn).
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

// isLinks reports whether an address is that of the link's URL.
func (w *Client) isLinkAddr(addr string) bool {
	port := map[string]string{"http": "80", "https": "443"}[w.Link.URL.Scheme]
	if p := w.Link.URL.Port(); p != "" {
		port = p
	}
	return addr == net.JoinHostPort(w.Link.URL.Hostname(), port)
}

// dialTLS trusts the link's server as is configured for it, and others as the system does.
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
		c.Close() //nolint:errcheck // of no use
		return nil, err
	}
	w.inHandshake.Store(false)
	return &forward.ICYConn{Conn: secure}, nil
}

// A lent connection is closed by its owner: a source may go on when its first connection is over.
type borrowedConn struct{ net.Conn }

// Close implements net.Conn.
func (c borrowedConn) Close() error { return c.SetDeadline(time.Now()) }

// get asks for a URL until ctx is done, which the body needs as well. More fields may be nil.
func (w *Client) Get(ctx context.Context, u *url.URL, more http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, errors.New("not a URL")
	}
	req.Header.Set("User-Agent", "Weir")
	req.Header.Set("Icy-MetaData", "1") // radios tell what is on the air
	w.addCredentials(req)
	maps.Copy(req.Header, more)
	res, err := w.HTTP.Do(req)
	if bad := (*url.Error)(nil); errors.As(err, &bad) {
		if strings.Contains(bad.Err.Error(), "Location") { // which it quotes
			return nil, live.BadSourcef("the answer redirects to what is no URL")
		}
		return nil, bad.Err // the URL may hold a password
	}
	if err == nil && res.StatusCode != http.StatusOK && (more == nil || res.StatusCode != http.StatusPartialContent) {
		res.Body.Close() //nolint:errcheck // nothing is left to read
		return nil, statusError(res.StatusCode)
	}
	if err != nil {
		return nil, err
	}
	return decompress(res)
}

// unpacked undoes a compression that nobody has asked for: some servers keep playlists compressed.
func decompress(res *http.Response) (*http.Response, error) {
	if !strings.EqualFold(res.Header.Get("Content-Encoding"), "gzip") {
		return res, nil
	}
	z, err := gzip.NewReader(res.Body)
	if err != nil {
		res.Body.Close() //nolint:errcheck // of no use
		return nil, live.BadSourcef("the answer is not compressed as it says: %w", err)
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{z, res.Body}
	return res, nil
}

// asked is what the first request was for that has led to another one.
func OriginalURL(req *http.Request) *url.URL {
	for req.Response != nil {
		req = req.Response.Request
	}
	return req.URL
}

// maxRedirects is how often one request is sent elsewhere at most.
const maxRedirects = 10

// refused is the error for an answer that has no stream.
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
	return &proxy.Refusal{Reason: reason, Err: fmt.Errorf("the answer is %d %s", code, http.StatusText(code))}
}
