package origin

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/proxy"
)

// newTransport makes the transport of one origin: idle connections of two never
// mix. It has no deadline of its own: low-latency playlists block, and endless audio
// never ends.
func (b *Balancer) newTransport(o *origin) *http.Transport {
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	return &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return b.dialHTTP(ctx, o)
		},
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return b.dialHTTPS(ctx, o)
		},
		Protocols:          http1,
		DisableCompression: true, // bodies pass as they are
		// An origin that knows nothing of 100-continue gets the body after this.
		ExpectContinueTimeout:  time.Second,
		MaxResponseHeaderBytes: 256 << 10,
		// All viewers share a few origins, so net/http's 2 per host would close
		// and dial under load.
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     time.Minute,
	}
}

// RoundTrip implements proxy.Upstream. Candidates are asked in order until one
// answers. After a failed dial the next is asked whatever the method, if the
// body can still be sent; after anything else only what may be repeated (RFC
// 9110 §9.2.2). A GET or HEAD also goes on after 500, 502, 503 and 504; the last
// such answer is given if nobody knows better. What one origin has and another
// has not is looked for (http_missing.go), and a live playlist does not go back
// when the origin changes (http_newest.go). All pieces of a file come from one
// origin (http_mirror.go). The body of a stored file goes on with another origin if
// one dies halfway (see http_resume.go).
//
// A header has to come as soon as the request says (forward.Patience, http_limit.go); then a GET or
// HEAD goes on to the next origin, and all else is OriginSlow. There is no other deadline than the
// context's. Where an origin is late with what can be had from others, they are asked, too
// (http_hedge.go).
func (b *Balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	body := newRetryableBody(req.Body)
	res, err := b.tryOrigins(req, body)
	body.release(err == nil)
	return res, err
}

func (b *Balancer) tryOrigins(req *http.Request, body *retryableBody) (*http.Response, error) {
	q := originQuery{http: true, path: req.URL.Path, stickyKey: b.streams.streamKey(req.URL.Path), origin: req.URL.Host}
	rr := &retryRequest{b: b, req: req, body: body, hardTimeout: headerTimeoutOf(req, body), start: time.Now()}
	if body.isEmpty() { // else nothing can be asked twice for sure
		rr.pool = b.failoverPool(q, req)
		rr.stream = b.newStreamRequest(rr.pool, q, req)
	}
	if rr.stream != nil {
		q.prefer = b.streams.pinnedOrigin(rr.stream.streamID, time.Now())
	}
	if rr.mirrored = b.isMirrored(q, req); rr.mirrored && q.prefer == "" {
		q.prefer = b.streams.mirrorOf(req)
	}
	origins, err := b.candidates(q)
	if err != nil {
		b.hintAtGroups(q.path, err)
		return nil, err
	}
	for left := origins; len(left) > 0; {
		o, res, err := rr.sendHedged(left[0], left[1:])
		left = rr.untried(left[1:], len(left))
		last := len(left) == 0 || req.Context().Err() != nil || rr.isExpired()
		switch {
		case err == nil && !last && rr.seeksOtherVersion(res):
			rr.keepFallback(res)
		case err == nil && !last && shouldRetry(req, res) && (body.isEmpty() || req.GetBody != nil):
			rr.log.failed = append(rr.log.failed, o)
			rr.keepFallback(res)
		case err == nil && rr.discardIfWorse(res):
			return rr.giveUp()
		case err == nil:
			o, res = rr.improve(o, res, origins)
			return rr.finish(o, res, q), nil
		case last || !rr.canRetry(err):
			return rr.giveUp()
		}
	}
	return rr.giveUp()
}

// others are the origins that might go on with a body of o.
func (b *Balancer) otherOrigins(q originQuery, o *origin) []*origin {
	q.avoid, q.dryRun = []string{o.name}, true
	others, err := b.candidates(q)
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(others), func(other *origin) bool { return other == o })
}

// A wait is how long an origin may take until its answer's header.
type headerTimeout struct {
	soft      time.Duration             // 0 for as long as the request's context has
	onExpiry  func() (end, blamed bool) // asked when it is over; nil: it ends, and is the origin's fault
	blameless bool                      // it is nobody's fault

	hard time.Duration // it ends then in any case; 0 for never
}

// ask sends one request to one origin. The answer's body holds a place at the
// origin until it has been read, broken off or closed.
func (b *Balancer) send(o *origin, out *http.Request, w headerTimeout) (*http.Response, error) {
	if o.hasCredentials() {
		if _, err := b.beginLogin(out.URL.Path, o); err != nil {
			if out.Body != nil {
				out.Body.Close() //nolint:errcheck // http.RoundTripper's duty
			}
			return nil, err
		}
	}
	viewer := out.Context()
	e := &inflightRequest{release: o.acquire()}
	if w.soft > 0 || w.hard > 0 { // else nobody breaks it off before there is a body
		ctx, cancel := context.WithCancel(viewer)
		e.cancel, out = cancel, out.WithContext(ctx)
	}
	if w.soft > 0 {
		defer time.AfterFunc(w.soft, func() {
			end, blamed := true, !w.blameless
			if w.onExpiry != nil {
				end, blamed = w.onExpiry()
			}
			if e.blameless.Store(!blamed); end {
				e.timeOut()
			}
		}).Stop()
	}
	if w.hard > 0 {
		limit := e.startTimer(w.hard)
		defer limit.stop(true)
		if out.Body != nil {
			out.Body = &uploadBody{out.Body, limit}
		}
	}
	o.awaitingHeader.Add(1)
	res, err := o.http.RoundTrip(out)
	o.awaitingHeader.Add(-1)
	if err != nil {
		e.end()
		return nil, b.reportError(viewer, o, e.wrapErr(err))
	}
	if code := res.StatusCode; o.hasCredentials() && (code == http.StatusUnauthorized || code < http.StatusBadRequest) {
		b.finishLogin(o, out.URL.Path, code != http.StatusUnauthorized)
	}
	res.Body = e.wrapBody(res.Body)
	o.rewriteLocation(res.Header, out.Host)
	return res, nil
}

// blame counts an error against an origin if it is the origin's. A failed dial
// has been counted by connect.
func (b *Balancer) reportError(viewer context.Context, o *origin, err error) error {
	var dial *dialError
	var refused *proxy.Refusal
	if viewer.Err() == nil && !errors.As(err, &dial) && !errors.As(err, &refused) && !errors.Is(err, errHedged) {
		b.recordFailure(o, err)
	}
	return err
}

// outgoing is req as it goes to an origin, without a body. It shares the
// trailers, which are filled in when the body has been read.
func (b *Balancer) originRequest(req *http.Request, o *origin) *http.Request {
	out := new(http.Request)
	*out = *req
	if req.Header == nil || len(o.header) > 0 || o.url.User != nil { // else there is nothing to add
		out.Header = http.Header{}
		maps.Copy(out.Header, req.Header)
		maps.Copy(out.Header, o.header)
	}
	out.URL = o.httpURL(req.URL)
	out.URL.RawQuery, out.URL.ForceQuery = req.URL.RawQuery, req.URL.ForceQuery
	if b.opts.Host != "preserve" {
		out.Host = ""
	}
	if host := o.header.Get("Host"); host != "" {
		out.Host = host
	}
	if user := out.URL.User; user != nil { // http.Client would do this, a Transport does not
		password, _ := user.Password()
		out.SetBasicAuth(user.Username(), password)
		out.URL.User = nil
	}
	return out
}

// asked is the URL to ask this origin for over HTTP: the path stands in it as it is written,
// and a source has one of its own.
func (s *originConfig) httpURL(u *url.URL) *url.URL {
	out := *s.url
	if s.source == "" {
		proxy.SetPath(&out, strings.TrimSuffix(out.EscapedPath(), "/")+proxy.OriginalPath(u))
	}
	return &out
}
