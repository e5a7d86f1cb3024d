package cluster

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/forward"
)

const (
	// peerHeader is how long a peer may take to begin an answer: it may have to ask
	// an origin first. One that is asked to wait (a low-latency playlist) has longer.
	peerHeaderTimeout     = 4 * time.Second
	blockingReloadTimeout = 15 * time.Second
	// peerLive is how long a peer may take for a playlist of a live stream that nobody watched before.
	liveStartTimeout = 30 * time.Second
)

func (u *Upstream) transport() *http.Transport {
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	return &http.Transport{
		DialContext: dialPeer, Protocols: http1, DisableCompression: true,
		MaxResponseHeaderBytes: 256 << 10, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
	}
}

// RoundTrip implements http.RoundTripper. A peer is asked for what has a key
// (proxy.Shared) and can be asked for again. What it answers is given, but for
// refusals that may be its own: then an origin is asked. A body that breaks off
// goes on with an origin.
func (u *Upstream) RoundTrip(req *http.Request) (*http.Response, error) {
	key := proxy.SharedKey(req.Context())
	if key == "" || req.Method != http.MethodGet || req.Body != nil && req.Body != http.NoBody {
		return u.next.RoundTrip(req)
	}
	mode, _, _ := strings.Cut(key, ":")
	n := selectOwner(u.c.currentView().edges, mode, key, skipNone)
	if n == nil || n.Self || u.isExcluded(n.ID, time.Now()) { // the next one would not answer: only gossip makes it the owner
		return u.next.RoundTrip(req)
	}
	timeout := u.headerTimeout
	if strings.Contains(req.URL.RawQuery, "_HLS_") {
		timeout = blockingReloadTimeout
	}
	res, err := u.roundTripPeer(n, req, timeout)
	switch {
	case req.Context().Err() != nil && err != nil:
		return nil, proxy.Refused(req.Context().Err())
	case errors.Is(err, errPeerTimeout): // it answers greetings: its origin is slow, or the object
	case err != nil:
		u.exclude(n, err)
	case !isOriginStatus(res.StatusCode) || !usedRawPath(req, res):
		res.Body.Close() //nolint:errcheck // nobody reads it
	default:
		u.fills.Add(1)
		return res, nil
	}
	u.fallbacks.Add(1)
	return u.next.RoundTrip(req)
}

// AskEdge implements proxy.Edges.
func (u *Upstream) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	nodes := u.c.currentView().nodes
	i := slices.IndexFunc(nodes, func(n Node) bool { return !n.Self && edgeName(&n) == edge })
	if i < 0 {
		return nil, errNoEdge
	}
	res, err := u.roundTripPeer(&nodes[i], req, liveStartTimeout)
	if err != nil && !errors.Is(err, errPeerTimeout) {
		u.exclude(&nodes[i], err)
	}
	return res, err
}

var errNoEdge = errors.New("there is no such edge any more")

// trusted reports whether an answer is what an origin would say: what edges say of
// their own accord is not.
func isOriginStatus(code int) bool {
	switch code {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusRequestURITooLong,
		http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return false
	}
	return code < 500
}

// understood reports whether a peer has asked for a path as it is written. Edges of the first
// version ask for it as url.URL would write it, which may be another file.
func usedRawPath(req *http.Request, res *http.Response) bool {
	asked := res.Header.Get(proxy.PathHeader)
	delete(res.Header, proxy.PathHeader)
	return asked == req.URL.RawPath
}

// ask sends a request to a peer, whose answer has to begin in time.
func (u *Upstream) roundTripPeer(n *Node, req *http.Request, timeout time.Duration) (*http.Response, error) {
	addr, ok := n.Addr("http")
	if !ok {
		return nil, errNoListener
	}
	written := proxy.OriginalPath(req.URL)
	asked, err := proxy.CleanHTTPPath(written)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(req.Context())
	out := req.Clone(ctx)
	out.URL = &url.URL{Scheme: "http", Host: addr, RawQuery: req.URL.RawQuery, ForceQuery: req.URL.ForceQuery}
	proxy.SetPath(out.URL, written)
	out.Header["Weir-Peer"] = []string{u.c.PeerToken(path.Clean(asked))}
	timer := time.AfterFunc(timeout, func() { cancel(errPeerTimeout) })
	detector := u.newHangDetector(n, func() { cancel(errHung) })
	detector.begin()
	res, err := u.http.RoundTrip(out)
	detector.end()
	if !timer.Stop() && err == nil {
		res.Body.Close() //nolint:errcheck // it came too late
		err = errPeerTimeout
	}
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		cancel(nil)
		return nil, &edgeError{n.Name, err}
	}
	res.Request = req
	res.Body = &peerBody{ReadCloser: res.Body, u: u, n: n, req: req, res: res, detector: detector, ctx: ctx, cancel: cancel}
	return res, nil
}

var errPeerTimeout = errors.New("no answer in time")

// A peerBody is an answer's body that goes on with an origin if the peer dies.
type peerBody struct {
	io.ReadCloser
	u        *Upstream
	n        *Node
	req      *http.Request
	res      *http.Response
	detector *hangDetector
	ctx      context.Context // of what the peer was asked
	cancel   context.CancelCauseFunc
	offset   int64
	resumed  bool
}

// Read implements io.Reader.
func (b *peerBody) Read(p []byte) (int, error) {
	n, err := b.readWatched(p)
	b.offset += int64(n)
	if err == nil || err == io.EOF || b.resumed || b.req.Context().Err() != nil {
		return n, err
	}
	b.u.exclude(b.n, err)
	b.u.fallbacks.Add(1)
	if b.resume() {
		return n, nil
	}
	return n, err
}

// watched reads, and does not wait for a peer that hangs.
func (b *peerBody) readWatched(p []byte) (int, error) {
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

// resume asks an origin for the rest, if it can be told that it is the same file's
// (RFC 9110 §13.1.5, §14.4).
func (b *peerBody) resume() bool {
	span, ok := forward.BodyRange(b.res)
	etag := b.res.Header.Get("Etag")
	if !ok || etag == "" || strings.HasPrefix(etag, "W/") || b.res.Uncompressed {
		return false
	}
	next := span.First + b.offset
	res, err := b.u.next.RoundTrip(forward.ResumeRequest(b.req, next, span.Last, etag))
	if err != nil {
		return false
	}
	got, ok := forward.BodyRange(res)
	if !ok || res.StatusCode != http.StatusPartialContent || got.First != next || got.Last != span.Last ||
		res.Header.Get("Etag") != etag {
		res.Body.Close() //nolint:errcheck // it is of no use
		return false
	}
	b.ReadCloser.Close() //nolint:errcheck // broken already
	b.ReadCloser, b.resumed = res.Body, true
	return true
}

// Close implements io.Closer.
func (b *peerBody) Close() error {
	b.cancel(nil)
	return b.ReadCloser.Close()
}
