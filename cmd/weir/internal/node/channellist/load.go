package channellist

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"weir/proxy/config/m3u"
	"weir/proxy/config/source"
)

const (
	maxSize      = 256 << 20 // bytes of a list after decompression, and of its channels in memory
	maxChannels  = 500_000   // of one list, after the group filter
	maxRedirects = 10

	dialTimeout     = 10 * time.Second
	responseTimeout = time.Minute // providers generate large lists on request
	fetchTimeout    = 5 * time.Minute
)

var errTooLarge = fmt.Errorf(
	"the list exceeds the limit of %d MiB or %d channels; select fewer with group=", maxSize>>20, maxChannels)

// load reads the list. previous holds the channels of its last version. The error contains no credentials.
func (c listConfig) load(ctx context.Context, previous map[string]string) (*listSnapshot, error) {
	b := newBuilder(c, previous)
	if c.file != "" {
		f, err := os.Open(c.file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return b.read(f)
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	res, server, err := c.get(ctx)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the server responded %d %s", res.StatusCode, http.StatusText(res.StatusCode))
	}
	b.base, b.server = res.Request.URL, server
	return b.read(res.Body)
}

// get requests the list, and also returns the address of the server that responded.
func (c listConfig) get(ctx context.Context) (*http.Response, netip.Addr, error) {
	var d redirectCheckingDialer
	client := http.Client{CheckRedirect: c.checkRedirect, Transport: &http.Transport{
		DialContext: d.dial, DisableKeepAlives: true,
		TLSHandshakeTimeout: dialTimeout, ResponseHeaderTimeout: responseTimeout,
	}}
	req := &http.Request{URL: c.url, Host: c.header.Get("Host"), Header: http.Header{"User-Agent": {"Weir"}}}
	maps.Copy(req.Header, c.header)
	res, err := client.Do(req.WithContext(ctx))
	if e, ok := errors.AsType[*url.Error](err); ok {
		if err = e.Err; strings.Contains(err.Error(), `"`) { // the URL and quoted responses may hold a password
			text, _, _ := strings.Cut(err.Error(), `"`)
			err = errors.New(strings.TrimRight(text, ": "))
		}
	}
	if err != nil {
		return nil, netip.Addr{}, err
	}
	return res, *d.server.Load(), nil
}

// checkRedirect keeps the URL and the configured headers, except User-Agent, from other hosts and from plaintext.
func (c listConfig) checkRedirect(req *http.Request, before []*http.Request) error {
	if len(before) > maxRedirects {
		return errors.New("too many redirects")
	}
	if req.URL.Hostname() != c.url.Hostname() || req.URL.Scheme != "https" && c.url.Scheme == "https" {
		req.Header = http.Header{"User-Agent": req.Header["User-Agent"]}
	}
	return nil
}

// A redirectCheckingDialer dials the servers of one chain of redirects, and checks each against the one before.
type redirectCheckingDialer struct {
	server atomic.Pointer[netip.Addr] // the last one; nil before the first
}

func (d *redirectCheckingDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	if from := d.server.Load(); from != nil {
		dialer.Control = func(_, address string, _ syscall.RawConn) error { return source.CheckDial(*from, address) }
	}
	conn, err := dialer.DialContext(ctx, network, addr)
	if err == nil {
		d.server.Store(new(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr()))
	}
	return conn, err
}

// read adds the entries of a list, which may be compressed with gzip, and returns the result.
func (b *snapshotBuilder) read(r io.Reader) (_ *listSnapshot, err error) {
	buffered := bufio.NewReader(r)
	r = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
		if r, err = gzip.NewReader(buffered); err != nil {
			return nil, err
		}
	}
	limited := &io.LimitedReader{R: r, N: maxSize + 1}
	entries := m3u.NewReader(limited)
	entries.Charset = b.charset
	for {
		e, err := entries.Next()
		switch {
		case limited.N == 0, b.size > maxSize, len(b.channels) > maxChannels:
			return nil, errTooLarge
		case err == io.EOF:
			b.guides = slices.DeleteFunc(entries.Guides, b.isPrivate)
			b.privateGuides = len(entries.Guides) - len(b.guides)
			return b.finish()
		case err != nil:
			return nil, err
		}
		b.add(e)
	}
}
