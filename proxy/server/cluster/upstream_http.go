package cluster

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/outcome"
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

// A fetchRequest is an HTTP request with its options.
type fetchRequest struct {
	*http.Request
	opts proxy.FetchOptions
}

func (r fetchRequest) sendTo(to proxy.Fetcher) (*http.Response, error) {
	return to.Fetch(r.Request, r.opts)
}

// Fetch implements [proxy.Upstream]. It sends a GET that has a SharedKey to the peer that owns the key, or to the next
// one if that is excluded. It falls back to the origin if the peer is alive, but fails the request or responds with an
// error that may not have come from the origin. A GET with a RelayKey goes to a peer only while this edge is cut off.
func (u *Upstream) Fetch(httpReq *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	req := fetchRequest{httpReq, opts}
	key := keyOf(req)
	if key == "" || req.Method != http.MethodGet || req.Body != nil && req.Body != http.NoBody {
		return req.sendTo(u.next)
	}
	if u.isLocal(req.URL.Path) {
		return req.sendTo(u.next)
	}
	if isRelayed(req) && !u.isCutOff(nil, req) {
		return u.fillDirectly(req)
	}
	n := u.ownerWithinReach(key, routeOf(req), nil)
	if n == nil && isRelayed(req) {
		return req.sendTo(u.next)
	}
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
	case !isFromOrigin(res) || !confirmsRelay(req, res):
		res.Body.Close() // the response is discarded
	default:
		u.fills.Add(1)
		return res, nil
	}
	return u.fallBack(n, req)
}

// keyOf returns the key whose owner may get req, or "".
func keyOf(req fetchRequest) string { return cmp.Or(req.opts.SharedKey, req.opts.RelayKey) }

func isRelayed(req fetchRequest) bool { return req.opts.RelayKey != "" }

func routeOf(req fetchRequest) proxy.OriginRoute {
	return proxy.OriginRoute{Path: req.URL.Path, IsHTTP: true}
}

// isCutOff reports whether req is a fill whose origins a peer cannot reach, or this edge if n is nil.
func (u *Upstream) isCutOff(n *Node, req fetchRequest) bool {
	return keyOf(req) != "" && len(u.standInsOf(n, routeOf(req))) > 0
}

// fallBack counts a request that a peer has failed, and repeats it at the peer's replacement or the origin.
func (u *Upstream) fallBack(n *Node, req fetchRequest) (*http.Response, error) {
	u.fallbacks.Add(1)
	if u.isExcluded(n.ID, time.Now()) {
		return req.sendTo(u)
	}
	if u.isCutOff(n, req) {
		owner := u.ownerWithinReach(keyOf(req), routeOf(req), nil)
		if owner == nil || owner.ID != n.ID {
			return req.sendTo(u)
		}
	}
	return u.fillDirectly(req)
}

// fillDirectly sends a fill to the origin. If this edge is found to be cut off meanwhile, a stand-in gets the fill too.
// The first request stays open, because the origin may have received it, and be at work.
func (u *Upstream) fillDirectly(req fetchRequest) (*http.Response, error) {
	if keyOf(req) == "" || u.isCutOff(nil, req) {
		return req.sendTo(u.next)
	}
	route := routeOf(req)
	route.Edge = u.Self()
	var first atomic.Pointer[racingFill]
	direct, standIn := newRacingFill(req, &first), newRacingFill(req, &first)
	watched, stopWatching := u.origins.UntilCutOff(req.Context(), route)
	standInDone := make(chan struct{})
	stopStandIn := context.AfterFunc(watched, func() {
		defer close(standInDone)
		defer proxy.Recover(u.c.log, proxy.ScopeFill, func(err error) { standIn.err = err })
		standIn.run(u, direct)
	})
	direct.run(u.next, standIn)
	stopWatching()
	if stopStandIn() {
		standIn.cancel()
		return direct.res, direct.err
	}
	<-standInDone
	winner, loser := direct, standIn
	if first.Load() == standIn || direct.res == nil {
		winner, loser = standIn, direct
	}
	if loser.res != nil {
		loser.res.Body.Close() // the response is discarded
	}
	return winner.res, winner.err
}

// A racingFill is one of two requests for a fill. Its context lasts as long as that of the fill, unless it loses.
type racingFill struct {
	req    fetchRequest
	cancel context.CancelFunc
	first  *atomic.Pointer[racingFill] // the one of the two that has won
	res    *http.Response
	err    error
}

func newRacingFill(req fetchRequest, first *atomic.Pointer[racingFill]) *racingFill {
	ctx, cancel := context.WithCancel(req.Context())
	return &racingFill{req: fetchRequest{req.WithContext(ctx), req.opts}, cancel: cancel, first: first}
}

// run sends the request, and cancels the other one unless this one fails.
func (f *racingFill) run(to proxy.Fetcher, other *racingFill) {
	if err := f.req.Context().Err(); err != nil {
		f.err = proxy.Refused(err)
		return
	}
	f.res, f.err = f.req.sendTo(to)
	isAnswered := f.err == nil && f.res.StatusCode < http.StatusInternalServerError
	if isAnswered && f.first.CompareAndSwap(nil, f) {
		other.cancel()
	}
}

// AskEdge implements proxy.PeerRequester.
func (u *Upstream) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	n := u.peerNamed(edge)
	if n == nil {
		return nil, errNoEdge
	}
	return u.roundTripPeer(n, fetchRequest{Request: req}, liveStartTimeout)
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

// confirmsRelay reports whether a peer has relayed req, if it had to. An older edge answers from its cache.
func confirmsRelay(req fetchRequest, res *http.Response) bool {
	isConfirmed := res.Header[proxy.RelayHeader] != nil
	delete(res.Header, proxy.RelayHeader)
	return isConfirmed || !isRelayed(req)
}

// roundTripPeer sends req to a peer, and waits at most timeout for the response header.
func (u *Upstream) roundTripPeer(n *Node, req fetchRequest, timeout time.Duration) (*http.Response, error) {
	written := proxy.OriginalPath(req.URL)
	requested, err := proxy.CleanHTTPPath(written)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	out := req.Clone(ctx)
	out.URL = baseURL(n)
	out.URL.RawQuery, out.URL.ForceQuery = req.URL.RawQuery, req.URL.ForceQuery
	out.Host = cmp.Or(out.Host, n.Gossip.String())
	proxy.SetPath(out.URL, written)
	out.Header["Weir-Peer"] = []string{u.c.PeerToken(path.Clean(requested))}
	if isRelayed(req) {
		out.Header.Set(proxy.RelayHeader, "1")
	}
	out.Header.Set(proxy.PlacementHeader, u.origins.PlacementOf(req.Request))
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
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		} else {
			u.confirmFailure(n, err)
		}
		cancel(nil)
		return nil, &peerError{n.Name, err}
	}
	delete(res.Header, proxy.PathHeader)
	delete(res.Header, proxy.SchemeHeader)
	res.Request = req.Request
	trace.SetSupplier(n.Name, true)
	req.opts.Attempts.Charge(res.Header)
	u.origins.AdoptPlacement(req.Request, res.Header.Get(proxy.PlacementHeader))
	res.Header.Del(proxy.PlacementHeader)
	res.Body = &peerResponseBody{
		ReadCloser: res.Body, u: u, n: n, req: req, res: res, detector: detector, ctx: ctx, cancel: cancel,
	}
	return res, nil
}

var errPeerTimeout = errors.New("timeout awaiting the response header")

// A peerResponseBody is the body of a response from another edge. If that edge fails, the rest of the body is fetched
// from the next edge or the origin.
type peerResponseBody struct {
	io.ReadCloser
	u        *Upstream
	n        *Node
	req      fetchRequest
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
	req := fetchRequest{forward.ResumeRequest(b.req.Request, next, span.Last, etag), b.req.opts}
	req.opts.Attempts = nil // a body is resumed only once
	res, err := b.u.fallBack(b.n, req)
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
