package cluster

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// keepAliveInterval is the TCP keep-alive interval of connections to peers.
const keepAliveInterval = 15 * time.Second

func dialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: peerDialTimeout, KeepAlive: keepAliveInterval}).DialContext(ctx, network, addr)
}

// dialRTSP opens an RTSP connection to a peer.
func (u *Upstream) dialRTSP(ctx context.Context, n *Node) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	detector := &peerHangDetector{u: u, n: n, onHang: func() { cancel(errHung) }}
	detector.begin()
	defer detector.end()
	defer u.trackDial(detector)()
	conn, err := u.c.dial(ctx, n, alpnRTSP)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return conn, err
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

// baseURL returns that of the requests to a peer through a transport from newTransport. Its host is the peer's ID.
func baseURL(n *Node) *url.URL { return &url.URL{Scheme: "https", Host: n.ID.String()} }

// newTransport returns an HTTP transport to the peers' service with the given ALPN name.
func (c *Cluster) newTransport(protocol string) *http.Transport {
	http1 := new(http.Protocols)
	http1.SetHTTP1(true)
	return &http.Transport{
		DialTLSContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			id, _, _ := strings.Cut(addr, ":")
			nodes := c.currentView().nodes
			i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID.String() == id })
			if i < 0 {
				return nil, errNoEdge
			}
			return c.dial(ctx, &nodes[i], protocol)
		},
		Protocols: http1, DisableCompression: true,
		MaxResponseHeaderBytes: 256 << 10, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
	}
}
