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
	peerHeader = 4 * time.Second
	peerBlock  = 15 * time.Second
	// peerLive is how long a peer may take for a playlist of a live stream that nobody watched before.
	peerLive = 30 * time.Second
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
	n := owner(u.c.look().edges, mode, key, nobody)
	if n == nil || n.Self || u.isOut(n.ID, time.Now()) { // the next one would not answer: only gossip makes it the owner
		return u.next.RoundTrip(req)
	}
	patience := u.late
	if strings.Contains(req.URL.RawQuery, "_HLS_") {
		patience = peerBlock
	}
	res, err := u.ask(n, req, patience)
	switch {
	case req.Context().Err() != nil && err != nil:
		return nil, proxy.Refused(req.Context().Err())
	case errors.Is(err, errLate): // it answers greetings: its origin is slow, or the object
	case err != nil:
		u.failed(n, err)
	case !trusted(res.StatusCode) || !understood(req, res):
		res.Body.Close() //nolint:errcheck // nobody reads it
	default:
		u.fills.Add(1)
		return res, nil
	}
	u.falls.Add(1)
	return u.next.RoundTrip(req)
}

// AskEdge implements proxy.Edges.
func (u *Upstream) AskEdge(edge string, req *http.Request) (*http.Response, error) {
	nodes := u.c.look().nodes
	i := slices.IndexFunc(nodes, func(n Node) bool { return !n.Self && edgeName(&n) == edge })
	if i < 0 {
		return nil, errNoEdge
	}
	res, err := u.ask(&nodes[i], req, peerLive)
	if err != nil && !errors.Is(err, errLate) {
		u.failed(&nodes[i], err)
	}
	return res, err
}

var errNoEdge = errors.New("there is no such edge any more")

// trusted reports whether an answer is what an origin would say: what edges say of
// their own accord is not.
func trusted(code int) bool {
	switch code {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusRequestURITooLong,
		http.StatusTooManyRequests, http.StatusRequestHeaderFieldsTooLarge:
		return false
	}
	return code < 500
}

// understood reports whether a peer has asked for a path as it is written. Edges of the first
// version ask for it as url.URL would write it, which may be another file.
func understood(req *http.Request, res *http.Response) bool {
	asked := res.Header.Get(proxy.PathHeader)
	delete(res.Header, proxy.PathHeader)
	return asked == req.URL.RawPath
}

// ask sends a request to a peer, whose answer has to begin in time.
func (u *Upstream) ask(n *Node, req *http.Request, patience time.Duration) (*http.Response, error) {
	addr, ok := n.Addr("http")
	if !ok {
		return nil, errNoDoor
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
	late := time.AfterFunc(patience, func() { cancel(errLate) })
	pulse := u.pulse(n, func() { cancel(errHung) })
	pulse.begin()
	res, err := u.http.RoundTrip(out)
	pulse.end()
	if !late.Stop() && err == nil {
		res.Body.Close() //nolint:errcheck // it came too late
		err = errLate
	}
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		cancel(nil)
		return nil, &edgeError{n.Name, err}
	}
	res.Request = req
	res.Body = &peerBody{ReadCloser: res.Body, u: u, n: n, req: req, res: res, pulse: pulse, ctx: ctx, cancel: cancel}
	return res, nil
}

var errLate = errors.New("no answer in time")

// A peerBody is an answer's body that goes on with an origin if the peer dies.
type peerBody struct {
	io.ReadCloser
	u      *Upstream
	n      *Node
	req    *http.Request
	res    *http.Response
	pulse  *pulse
	ctx    context.Context // of what the peer was asked
	cancel context.CancelCauseFunc
	read   int64
	moved  bool
}

// Read implements io.Reader.
func (b *peerBody) Read(p []byte) (int, error) {
	n, err := b.watched(p)
	b.read += int64(n)
	if err == nil || err == io.EOF || b.moved || b.req.Context().Err() != nil {
		return n, err
	}
	b.u.failed(b.n, err)
	b.u.falls.Add(1)
	if b.resume() {
		return n, nil
	}
	return n, err
}

// watched reads, and does not wait for a peer that hangs.
func (b *peerBody) watched(p []byte) (int, error) {
	if b.moved {
		return b.ReadCloser.Read(p)
	}
	b.pulse.begin()
	n, err := b.ReadCloser.Read(p)
	b.pulse.end()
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
	next := span.First + b.read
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
	b.ReadCloser, b.moved = res.Body, true
	return true
}

// Close implements io.Closer.
func (b *peerBody) Close() error {
	b.cancel(nil)
	return b.ReadCloser.Close()
}
