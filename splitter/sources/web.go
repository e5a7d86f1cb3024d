package sources

import (
	"bufio"
	"bytes"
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
	"weir/proxy/playlist"
	"weir/proxy/sdp"
	"weir/proxy/textfile"
)

// A web asks over HTTP for what one source needs, also at other servers if it is sent there. Its first connection is
// the link's, whose origin was chosen.
type Client struct {
	Link *proxy.Link
	Log  *zap.Logger
	HTTP http.Client
	used atomic.Bool // the link's connection
	mute atomic.Bool // a handshake of TLS has begun, and not succeeded
}

// dialTime is how long connections besides the link's may take.
const dialTime = 5 * time.Second

func NewClient(l *proxy.Link) *Client {
	w := &Client{Link: l}
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	w.HTTP.Transport = &http.Transport{DialContext: w.dial, DialTLSContext: w.dialTLS, Protocols: http1, DisableCompression: true}
	w.HTTP.CheckRedirect = w.redirected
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
	if w.isLinks(addr) && w.used.CompareAndSwap(false, true) {
		return lent{w.Link.Conn}, nil
	}
	return (&net.Dialer{Timeout: dialTime, Control: w.control}).DialContext(ctx, network, addr)
}

// isLinks reports whether an address is that of the link's URL.
func (w *Client) isLinks(addr string) bool {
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
	if w.isLinks(addr) && w.Link.TLS != nil {
		config = w.Link.TLS.Clone()
	}
	c, err := w.connect(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	secure := tls.Client(c, config)
	w.mute.Store(true)
	if err := secure.HandshakeContext(ctx); err != nil {
		c.Close() //nolint:errcheck // of no use
		return nil, err
	}
	w.mute.Store(false)
	return &forward.ICYConn{Conn: secure}, nil
}

// A lent connection is closed by its owner: a source may go on when its first connection is over.
type lent struct{ net.Conn }

// Close implements net.Conn.
func (c lent) Close() error { return c.SetDeadline(time.Now()) }

// get asks for a URL until ctx is done, which the body needs as well. More fields may be nil.
func (w *Client) Get(ctx context.Context, u *url.URL, more http.Header) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return nil, errors.New("not a URL")
	}
	req.Header.Set("User-Agent", "Weir")
	req.Header.Set("Icy-MetaData", "1") // radios tell what is on the air
	w.introduce(req)
	maps.Copy(req.Header, more)
	res, err := w.HTTP.Do(req)
	if bad := (*url.Error)(nil); errors.As(err, &bad) {
		if strings.Contains(bad.Err.Error(), "Location") { // which it quotes
			return nil, BadSourcef("the answer redirects to what is no URL")
		}
		return nil, bad.Err // the URL may hold a password
	}
	if err == nil && res.StatusCode != http.StatusOK && (more == nil || res.StatusCode != http.StatusPartialContent) {
		res.Body.Close() //nolint:errcheck // nothing is left to read
		return nil, refused(res.StatusCode)
	}
	if err != nil {
		return nil, err
	}
	return unpacked(res)
}

// unpacked undoes a compression that nobody has asked for: some servers keep playlists compressed.
func unpacked(res *http.Response) (*http.Response, error) {
	if !strings.EqualFold(res.Header.Get("Content-Encoding"), "gzip") {
		return res, nil
	}
	z, err := gzip.NewReader(res.Body)
	if err != nil {
		res.Body.Close() //nolint:errcheck // of no use
		return nil, BadSourcef("the answer is not compressed as it says: %w", err)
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
func refused(code int) error {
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

// recognized is how many bytes of an answer are looked at to see what it is.
const recognized = 1 << 10

// openWeb asks for the link's URL, and goes by what comes: names and media types are often wrong.
func openWeb(ctx context.Context, l *proxy.Link, log *zap.Logger) (Source, error) {
	w := NewClient(l)
	w.Log = log
	living, cancel := context.WithCancel(context.WithoutCancel(ctx))
	end := func() {
		cancel()
		w.HTTP.CloseIdleConnections()
	}
	defer context.AfterFunc(ctx, end)() // until it is known what comes
	res, body, err := w.find(living, l.URL)
	if err != nil {
		end()
		if ctx.Err() != nil && w.mute.Load() { // servers without TLS wait for the end of a request
			return nil, fmt.Errorf("the server does not answer in TLS; if it has none, the URL begins with http://: %w", ctx.Err())
		}
		return nil, PreferTimeout(ctx, err)
	}
	head, err := beginning(res, body)
	if align, rest := (Aligner{}), head; align.Sync(&rest) {
		if IsFile(res) {
			end()
			return nil, BadSourcef("it is a file of %d bytes, not a live stream", res.ContentLength)
		}
		return &endless{NewPacketizer(new(counters)), body, res.Body, end}, nil
	}
	if playlist.IsHLS(head) {
		return openRolling(ctx, living, end, w, res, body)
	}
	described := bytes.HasPrefix(textfile.Clean(head), []byte("v=0"))
	if isSound(res) && !described {
		r, err := openRadio(res, body, end)
		if err != nil {
			end()
			return nil, PreferTimeout(ctx, err)
		}
		return r, nil
	}
	defer end()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, PreferTimeout(ctx, err)
	}
	if described {
		text, err := textfile.Read(body, textfile.SmallLimit)
		if err != nil {
			return nil, PreferTimeout(ctx, err)
		}
		return openDescribed(ctx, text, "", log)
	}
	return nil, BadSourcef("what comes is no MPEG-TS: it begins with %.16q", head)
}

// isFile reports whether an answer has an end. Some servers say of what has none that it is longer than any file.
func IsFile(res *http.Response) bool { return res.ContentLength >= 0 && res.ContentLength < 1<<40 }

// maxLists is how many lists lead from one to the next at most.
const maxLists = 3

// find asks for a URL, and for what it leads to where it is a list of stations.
func (w *Client) find(ctx context.Context, u *url.URL) (res *http.Response, body *bufio.Reader, err error) {
	for range maxLists {
		if res, err = w.Get(ctx, u, nil); err != nil {
			return nil, nil, err
		}
		body = bufio.NewReaderSize(res.Body, maxPlaylist)
		if u = listed(res, body); u == nil {
			return res, body, nil
		}
		res.Body.Close() //nolint:errcheck // it has been read
	}
	return nil, nil, BadSourcef("lists lead to lists")
}

// inTime prefers the end of a context to what has come of that.
func PreferTimeout(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("no stream comes: %w", ctx.Err())
	}
	return err
}

// An endless answer is a transport stream.
type endless struct {
	*Packetizer
	io.Reader
	body io.Closer
	end  context.CancelFunc
}

// Description implements Source.
func (e *endless) Description() *sdp.Session { return Description() }

// Run implements Source.
func (e *endless) Run(ctx context.Context, to Sink) error {
	defer context.AfterFunc(ctx, e.end)()
	align, buf := Aligner{}, make([]byte, 64<<10)
	for e.Err == nil {
		n, err := e.Read(buf)
		now := time.Now()
		align.Align(buf[:n], func(ts []byte) { e.Packetize(ts, now, to) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("the answer has ended: %w", err)
		}
	}
	return e.Err
}

// Close implements Source.
func (e *endless) Close() {
	e.end()
	e.body.Close() //nolint:errcheck // nothing more is wanted
}
