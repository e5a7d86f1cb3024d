package vod

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/s3"
	"weir/proxy/sys/egress"
	"weir/proxy/sys/tcp"
)

// An originAccess says how a mount whose URL has a host reaches that HTTP origin.
type originAccess struct {
	region    *string // nil without the option s3
	usesProxy bool

	bucket  *s3.Bucket      // nil unless requests are signed
	proxied *http.Transport // nil for direct connections
}

func (a *originAccess) setRegion(region string) error {
	a.region = &region
	return nil
}

// configure applies the options to one of the mount's URLs.
func (a *originAccess) configure(at string) error {
	if a.region == nil && !a.usesProxy {
		return nil
	}
	u, err := url.Parse(at)
	if err != nil || u.Host == "" {
		return errors.New("s3, proxy: only for a URL with a host; a path has the options of its -origin")
	}
	if mayHidePassword(u) {
		return errUserinfo
	}
	u.Path = "" // a playlist may reference any file on its server
	if a.region != nil {
		if a.bucket, err = s3.New(u, *a.region); err != nil {
			return fmt.Errorf("s3: %w", err)
		}
	}
	if !a.usesProxy {
		return nil
	}
	via, err := egress.For(u)
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	if via != nil {
		a.proxied = newTransport()
		a.proxied.Proxy = http.ProxyURL(via.URL)
	}
	return nil
}

// authorize returns req with a signature, or with the password of its URL. It may change req.
func (a *originAccess) authorize(req *http.Request) (*http.Request, error) {
	if a.bucket != nil {
		return a.bucket.Sign(req, nil)
	}
	if user := req.URL.User; user != nil {
		password, _ := user.Password()
		req.SetBasicAuth(user.Username(), password)
		req.URL.User = nil
	}
	return req, nil
}

// roundTrip sends an authorized request through the proxy, or else through transport.
func (a *originAccess) roundTrip(req *http.Request, transport http.RoundTripper) (*http.Response, error) {
	send := transport.RoundTrip
	if a.proxied != nil {
		send = func(req *http.Request) (*http.Response, error) { return egress.Check(a.proxied.RoundTrip(req)) }
	}
	if a.bucket != nil {
		return a.bucket.Do(req, nil, send)
	}
	return send(req)
}

// directHosts returns the HTTP origins of the mounts that lack the option proxy.
func directHosts(mounts []*mount) (hosts []string) {
	for _, m := range mounts {
		if strings.HasPrefix(m.urls[0], "http") && !m.access.usesProxy {
			hosts = append(hosts, m.origin)
		}
	}
	return hosts
}

// newTransport returns the transport for source URLs that have a host, and so bypass the balancer.
func newTransport() *http.Transport {
	dialer := &net.Dialer{Timeout: 3 * time.Second, KeepAlive: 15 * time.Second}
	return &http.Transport{
		DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, network, addr)
			return tcp.Of(c), err
		},
		TLSHandshakeTimeout:   3 * time.Second,
		ResponseHeaderTimeout: 10 * time.Second,
		DisableCompression:    true, // ranges must refer to the stored bytes
		MaxIdleConnsPerHost:   64,
		IdleConnTimeout:       time.Minute,
	}
}

// proxyFile forwards a request for a source file to its origin. It hides the HLS content type, so that the cache does
// not treat a source playlist as one for players.
func (l *Library) proxyFile(req *http.Request, opts proxy.FetchOptions, m *mount, at string) (*http.Response, error) {
	res, err := l.requestFile(req, opts, m, at)
	if err != nil {
		return nil, err
	}
	if res.Header["Age"] != nil { // a CDN's copy would always be too old for cachedFile.mustRevalidate
		res.Header.Del("Age")
		res.Header.Del("Date")
	}
	if strings.Contains(strings.ToLower(res.Header.Get("Content-Type")), "mpegurl") {
		res.Header.Set("Content-Type", "application/octet-stream")
	}
	return res, nil
}

// requestFile is requestOrigin, but tries a literal + if the origin has no file with an escaped one. Some origins do
// not decode paths, and S3's own links have a + for each space.
func (l *Library) requestFile(req *http.Request, opts proxy.FetchOptions, m *mount, at string) (*http.Response, error) {
	res, err := l.requestOrigin(req, opts, m, at)
	name, _, _ := strings.Cut(at, "?")
	hasOtherSpelling := m.access.bucket == nil && strings.Contains(name, "%2B")
	if err != nil || !hasOtherSpelling || search.OfHTTP(res).Verdict != search.Lacks {
		return res, err
	}
	res.Body.Close() //nolint:errcheck // the body is not needed
	return l.requestOrigin(req, opts, m, strings.ReplaceAll(name, "%2B", "+")+at[len(name):])
}

// sourceHeaders are all that the origin of a source file gets of a request, since every viewer of the asset shares the
// response. They lack Accept-Encoding, because ranges must refer to the stored bytes.
var sourceHeaders = []string{
	"Cache-Control", "If-Match", "If-Modified-Since", "If-None-Match", "If-Range", "If-Unmodified-Since", "Range", "Via",
	outcome.IDHeader, outcome.ParentHeader, outcome.StateHeader,
}

func (l *Library) requestOrigin(
	req *http.Request, opts proxy.FetchOptions, m *mount, at string,
) (*http.Response, error) {
	u, err := url.Parse(at)
	if err != nil {
		return nil, &proxy.Refusal{Reason: proxy.NotFound, Err: err}
	}
	out := req.Clone(req.Context())
	out.URL, out.Host, out.RequestURI = u, "", ""
	maps.DeleteFunc(out.Header, func(name string, _ []string) bool { return !slices.Contains(sourceHeaders, name) })
	out.Header.Set("User-Agent", "Weir")
	if u.Host == "" {
		opts.IsForEdge = true
		return l.Upstream.Fetch(out, opts)
	}
	if out, err = m.access.authorize(out); err != nil {
		return nil, err
	}
	res, err := l.exchange(out, m)
	if err != nil {
		if req.Context().Err() == nil {
			l.noteOriginHealth(u.Host, err)
		}
		if _, ok := errors.AsType[*s3.Rejection](err); ok { // the cache would report an error as an outage
			return errorResponse(http.StatusBadGateway, "The bucket rejects the edge's signature.").toHTTP(req), nil
		}
		return nil, proxy.Refused(err)
	}
	l.noteOriginHealth(u.Host, nil)
	if c := res.StatusCode; c >= 300 && c < 400 && c != http.StatusNotModified {
		res.Body.Close() //nolint:errcheck // the body is not needed
		return nil, &proxy.Refusal{
			Reason: proxy.OriginBad, Err: fmt.Errorf("%s: %s; redirects are not followed", proxy.Redact(u), res.Status),
		}
	}
	return res, nil
}

// exchange sends a request to the server of a mount, and records its result.
func (l *Library) exchange(out *http.Request, m *mount) (*http.Response, error) {
	host, trace, began := out.URL.Host, outcome.TraceOf(out.Context()), time.Now()
	trace.BeginAttempt(host, false)
	res, err := m.access.roundTrip(out, l.transport)
	trace.SetSupplier(host, false)
	if l.OriginMetrics != nil {
		l.OriginMetrics.NewMeter(host, true).AddResponse(out.Context(), res, time.Since(began))
	}
	return res, err
}

// noteOriginHealth records whether a request to an origin host failed, and logs once when the host goes down.
func (l *Library) noteOriginHealth(host string, err error) {
	if err == nil {
		l.downOrigins.Delete(host)
		return
	}
	if _, wasLogged := l.downOrigins.LoadOrStore(host, true); !wasLogged {
		l.log.Warn("VOD origin is unreachable", zap.String("origin", host), zap.Error(err))
	}
}
