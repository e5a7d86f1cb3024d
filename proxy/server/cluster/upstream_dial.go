package cluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"time"
)

// keepAliveInterval is the TCP keep-alive interval of connections to peers.
const keepAliveInterval = 15 * time.Second

var errNoListener = errors.New("the edge has no listener that this edge may use for this protocol")

func dialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: peerDialTimeout, KeepAlive: keepAliveInterval}).DialContext(ctx, network, addr)
}

// usesTLS reports whether this edge reaches n over TLS. Edges of older releases are reached at their viewers' ports.
func (c *Cluster) usesTLS(n *Node) bool {
	return n.has(featureTLS) && c.keyring.credentials.Load() != nil
}

// peerAddr returns the address at which this edge reaches a peer for proto, which is rtsp or http.
func (c *Cluster) peerAddr(n *Node, proto string) (string, error) {
	if c.usesTLS(n) {
		return n.Gossip.String(), nil
	}
	if addr, ok := n.Addr(proto); ok && !c.opt.RequireTLS {
		return addr, nil
	}
	return "", errNoListener
}

// dialRTSP opens an RTSP connection to a peer, and also returns the host for its URLs.
func (u *Upstream) dialRTSP(ctx context.Context, n *Node) (conn net.Conn, addr string, err error) {
	if addr, err = u.c.peerAddr(n, "rtsp"); err != nil {
		return nil, "", err
	}
	if !u.c.usesTLS(n) {
		conn, err = dialPeer(ctx, "tcp", addr)
		return conn, addr, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	detector := &peerHangDetector{u: u, n: n, onHang: func() { cancel(errHung) }}
	detector.begin()
	defer detector.end()
	defer u.trackDial(detector)()
	if conn, err = u.c.dialTLS(ctx, n, alpnRTSP); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return conn, addr, err
}

// trackDial makes a dial fail as soon as its peer is excluded, rather than after a probe of its own.
func (u *Upstream) trackDial(d *peerHangDetector) (done func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dials[d] = true
	return func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		delete(u.dials, d)
	}
}

// peerContextKey is the context key of the *Node that an HTTP request is for.
type peerContextKey struct{}

// httpTarget returns the context and the base URL of a request to a peer through a transport from newTransport.
func (c *Cluster) httpTarget(ctx context.Context, n *Node) (context.Context, *url.URL, error) {
	addr, err := c.peerAddr(n, "http")
	base := &url.URL{Scheme: "http", Host: addr}
	if c.usesTLS(n) {
		base.Scheme = "https"
	}
	return context.WithValue(ctx, peerContextKey{}, n), base, err
}

// newTransport returns an HTTP transport to the peers' service with the given ALPN name.
func (c *Cluster) newTransport(protocol string) *http.Transport {
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	return &http.Transport{
		DialContext: dialPeer,
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return c.dialTLS(ctx, ctx.Value(peerContextKey{}).(*Node), protocol)
		},
		Protocols: http1, DisableCompression: true,
		MaxResponseHeaderBytes: 256 << 10, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
	}
}
