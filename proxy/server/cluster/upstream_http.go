package cluster

import (
	"context"
	"errors"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
	"weir/proxy/optional"
	"weir/proxy/policy/search"
	"weir/proxy/protocol/forward"
)

const (
	// peerHeaderTimeout limits the wait for a peer's response header, which may include the peer's own request to the
	// origin. LL-HLS blocking requests get blockingReloadTimeout.
	peerHeaderTimeout     = 4 * time.Second
	blockingReloadTimeout = 15 * time.Second
	// liveStartTimeout limits the wait for a live playlist from a peer, which may have to start the stream first.
	liveStartTimeout = 30 * time.Second
)

// RoundTrip implements [http.RoundTripper]. It sends a GET that has a sharing key ([proxy.WithSharedKey]) to the peer
// that owns the key, or to the next one if that is excluded. It falls back to the origin if the peer is alive, but
// fails the request or responds with an error that may not have come from the origin.
func (u *Upstream) RoundTrip(req *http.Request) (*http.Response, error) {
	key := proxy.SharedKey(req.Context())
	if key == "" || req.Method != http.MethodGet || req.Body != nil && req.Body != http.NoBody {
		return u.next.RoundTrip(req)
	}
	if local, ok := u.next.(search.LocalFiles); ok && local.IsLocal(req.URL.Path) {
		return u.next.RoundTrip(req)
	}
	n := u.ownerWithinReach(key, routeOf(req), nil)
	if n == nil {
		mode, _, _ := strings.Cut(key, ":")
		return u.fillAsOwner(req, mode, key)
	}
	timeout := u.headerTimeout
	switch {
	case u.isCutOff(nil, req): // a request of its own would not be answered sooner
		timeout = forward.LastResortTimeout
	case strings.Contains(req.URL.RawQuery, "_HLS_"):
		timeout = blockingReloadTimeout
	}
	res, err := u.roundTripPeer(n, req, timeout)
	switch {
	case req.Context().Err() != nil && err != nil:
		return nil, proxy.Refused(req.Context().Err())
	case err != nil:
	case !isFromOrigin(res) || !usedRawPath(req, res):
		res.Body.Close() //nolint:errcheck // the response is discarded
	default:
		u.fills.Add(1)
		return res, nil
	}
	return u.fallBack(n, req)
}

func routeOf(req *http.Request) optional.Route {
	return optional.Route{Path: req.URL.Path, IsHTTP: true}
}

// isCutOff reports whether req is a fill whose origins a peer cannot reach, or this edge if n is nil.
func (u *Upstream) isCutOff(n *Node, req *http.Request) bool {
	return proxy.SharedKey(req.Context()) != "" && len(u.standInsOf(n, routeOf(req))) > 0
}

// fallBack counts a request that a peer has failed, and repeats it at the peer's replacement or the origin.
func (u *Upstream) fallBack(n *Node, req *http.Request) (*http.Response, error) {
	u.fallbacks.Add(1)
	if u.isExcluded(n.ID, time.Now()) {
		return u.RoundTrip(req)
	}
	if u.isCutOff(n, req) {
		owner := u.ownerWithinReach(proxy.SharedKey(req.Context()), routeOf(req), nil)
		if owner == nil || owner.ID != n.ID {
			return u.RoundTrip(req)
		}
	}
	return u.fillDirectly(req)
}

// fillDirectly sends a fill to the origin. If this edge is found to be cut off meanwhile, the fill starts over.
func (u *Upstream) fillDirectly(req *http.Request) (*http.Response, error) {
	if u.reach == nil || proxy.SharedKey(req.Context()) == "" || u.isCutOff(nil, req) {
		return u.next.RoundTrip(req)
	}
	route := routeOf(req)
	route.Edge = u.Self()
	ctx, stop := u.reach.UntilCutOff(req.Context(), route)
	res, err := u.next.RoundTrip(req.WithContext(ctx))
	if isCutOff := stop(); !isCutOff {
		return res, err
	}
	if err == nil {
		res.Body.Close() // its context is canceled
	}
	return u.RoundTrip(req)
}

// AskEdge implements proxy.PeerRequester.
func (u *Upstream) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	n := u.peerNamed(edge)
	if n == nil {
		return nil, errNoEdge
	}
	return u.roundTripPeer(n, req, liveStartTimeout)
}

var errNoEdge = errors.New("the edge has left the cluster")

// isFromOrigin reports whether a peer's response is the origin's answer, rather than an error of the peer itself. A
// cache says so in Cache-Status (RFC 9211). Without one, only the status can show it.
func isFromOrigin(res *http.Response) bool {
	members := strings.Join(res.Header["Cache-Status"], ",")
	last := members[strings.LastIndexByte(members, ',')+1:]
	if strings.Contains(last, "; hit") || strings.Contains(last, "; fwd-status=") {
		return true
	}
	switch res.StatusCode {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusMethodNotAllowed,
		http.StatusRequestURITooLong,
		http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return false
	}
	return res.StatusCode < http.StatusInternalServerError
}

// usedRawPath reports whether the other edge kept the client's percent-encoding of the path in its request to the
// origin. Edges that run Weir's first release re-encode the path, and may thus fetch a different file.
func usedRawPath(req *http.Request, res *http.Response) bool {
	requested := res.Header.Get(proxy.PathHeader)
	delete(res.Header, proxy.PathHeader)
	return requested == req.URL.RawPath
}

// confirmsScheme reports whether a peer's response is for the scheme of req. An older edge ignores the scheme.
func confirmsScheme(req *http.Request, res *http.Response) bool {
	confirmed := res.Header.Get(optional.SchemeHeader)
	delete(res.Header, optional.SchemeHeader)
	return proxy.SharedKey(req.Context()) == "" || confirmed == req.Header.Get("X-Forwarded-Proto")
}

// roundTripPeer sends req to a peer, and waits at most timeout for the response header.
func (u *Upstream) roundTripPeer(n *Node, req *http.Request, timeout time.Duration) (*http.Response, error) {
	ctx, target, err := u.c.httpTarget(req.Context(), n)
	if err != nil {
		return nil, err
	}
	written := proxy.OriginalPath(req.URL)
	requested, err := proxy.CleanHTTPPath(written)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	out := req.Clone(ctx)
	target.RawQuery, target.ForceQuery = req.URL.RawQuery, req.URL.ForceQuery
	out.URL = target
	proxy.SetPath(out.URL, written)
	out.Header["Weir-Peer"] = []string{u.c.tokenFor(n, path.Clean(requested))}
	placements, isPlaced := u.origins.(optional.Placer)
	if isPlaced {
		out.Header.Set(optional.PlacementHeader, placements.PlacementOf(req))
	}
	trace := outcome.TraceOf(ctx)
	trace.SetHeaders(out.Header)
	trace.BeginAttempt(n.Name, true)
	timer := time.AfterFunc(timeout, func() { cancel(errPeerTimeout) })
	detector := &peerHangDetector{u: u, n: n, onHang: func() { cancel(errHung) }}
	detector.isCutOff = func() bool { return u.isCutOff(n, req) }
	detector.begin()
	res, err := u.http.RoundTrip(out)
	detector.end()
	if !timer.Stop() && err == nil {
		res.Body.Close() //nolint:errcheck // it arrived too late
		err = errPeerTimeout
	}
	if err == nil && forward.IsBlank(res) && res.Header["Cache-Status"] == nil { // otherwise it is the origin's
		res.Body.Close() //nolint:errcheck // it is empty
		err = errPeerCanceled
	}
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		} else {
			u.confirmFailure(n, err)
		}
		cancel(nil)
		return nil, &peerError{n.Name, err}
	}
	if !confirmsScheme(req, res) {
		res.Body.Close() // the response is discarded
		cancel(nil)
		return nil, &peerError{n.Name, errSchemeIgnored}
	}
	res.Request = req
	trace.SetSupplier(n.Name, true)
	search.AttemptsOf(ctx).Charge(res.Header)
	if isPlaced {
		placements.AdoptPlacement(req, res.Header.Get(optional.PlacementHeader))
		res.Header.Del(optional.PlacementHeader)
	}
	res.Body = &peerResponseBody{
		ReadCloser: res.Body, u: u, n: n, req: req, res: res, detector: detector, ctx: ctx, cancel: cancel,
	}
	return res, nil
}

var (
	errSchemeIgnored = errors.New("the edge has not confirmed the viewer's scheme")
	errPeerTimeout   = errors.New("timeout awaiting the response header")
	errPeerCanceled  = errors.New("empty response to a request that the edge has canceled")
)

// A peerResponseBody is the body of a response from another edge. If that edge fails, the rest of the body is fetched
// from the next edge or the origin.
type peerResponseBody struct {
	io.ReadCloser
	u        *Upstream
	n        *Node
	req      *http.Request
	res      *http.Response
	detector *peerHangDetector
	ctx      context.Context // of the request to the peer
	cancel   context.CancelCauseFunc
	offset   int64
	resumed  bool
}

// Read implements io.Reader.
func (b *peerResponseBody) Read(p []byte) (int, error) {
	n, err := b.readWatched(p)
	b.offset += int64(n)
	if err == nil || err == io.EOF || b.resumed || b.req.Context().Err() != nil {
		return n, err
	}
	b.u.confirmFailure(b.n, err)
	if b.resume() {
		return n, nil
	}
	return n, err
}

// readWatched reads from the body, and fails if the peer hangs.
func (b *peerResponseBody) readWatched(p []byte) (int, error) {
	if b.resumed {
		return b.ReadCloser.Read(p)
	}
	b.detector.begin()
	n, err := b.ReadCloser.Read(p)
	b.detector.end()
	if err != nil && errors.Is(context.Cause(b.ctx), errHung) {
		err = errHung
	}
	return n, err
}

// resume requests the rest of the body, if a strong ETag proves that it is the same file (RFC 9110 §13.1.5, §14.4).
func (b *peerResponseBody) resume() bool {
	span, ok := forward.BodyRange(b.res)
	etag := b.res.Header.Get("Etag")
	if !ok || etag == "" || strings.HasPrefix(etag, "W/") || b.res.Uncompressed {
		return false
	}
	next := span.First + b.offset
	req := b.req.WithContext(search.WithAttempts(b.req.Context(), nil)) // a body is resumed only once
	res, err := b.u.fallBack(b.n, forward.ResumeRequest(req, next, span.Last, etag))
	if err != nil {
		return false
	}
	got, ok := forward.BodyRange(res)
	if !ok || res.StatusCode != http.StatusPartialContent || got.First != next || got.Last != span.Last ||
		res.Header.Get("Etag") != etag {
		res.Body.Close() //nolint:errcheck // the response is discarded
		return false
	}
	b.ReadCloser.Close() //nolint:errcheck // it has already failed
	b.ReadCloser, b.resumed = res.Body, true
	return true
}

// Close implements io.Closer.
func (b *peerResponseBody) Close() error {
	b.cancel(nil)
	return b.ReadCloser.Close()
}
