package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/singleflight"

	"weir/proxy"
)

const (
	// peerDial is how long a connection to a peer may take: it is near, and an origin
	// is asked if it does not come about.
	peerDialTimeout = time.Second
	// peerOut is for how long a peer that has failed is not asked, but greeted (recall).
	exclusionTTL = 5 * time.Second
)

// An Upstream is a proxy.Upstream that asks the edge that owns what is wanted, and
// an origin if that is this edge, or if it fails. What a peer asks for goes to an
// origin: there is one hop between edges at most.
//
// An edge that has failed, or hangs, is passed over until it answers a greeting, which it is sent
// each second: the next one in the order that all edges agree upon owns what it owned, so that
// those who lose it together find each other again.
type Upstream struct {
	c         *Cluster
	next      proxy.Upstream
	http      *http.Transport
	pulls     atomic.Uint64 // links that were made to peers
	fills     atomic.Uint64 // requests that peers answered
	fallbacks atomic.Uint64 // times that an origin was asked because a peer failed

	headerTimeout, probeTimeout time.Duration // peerHeader and greeting, but for tests

	probes     singleflight.Group // by ID
	lastProbes sync.Map           // the last answers, by ID

	mu       sync.Mutex
	excluded map[ID]time.Time // peers that have failed, and until when they are passed over
	links    map[*peerLink]bool
}

var _ interface {
	proxy.UpstreamWrapper
	proxy.PeerRequester
} = (*Upstream)(nil)

// Upstream returns a way to the origins through the edge that owns what is wanted, to
// be called once and before Run;
// next is the way to them from here. It needs keys: without, nobody could tell an
// edge from a viewer, and next is all there is.
func (c *Cluster) Upstream(next proxy.Upstream) proxy.Upstream {
	if c.opt.Share == "off" || len(c.keys()) == 0 {
		c.log.Info("edges do not share pulls and fills", zap.String("share", c.opt.Share), zap.Int("keys", len(c.keys())))
		return next
	}
	u := &Upstream{c: c, next: next, headerTimeout: peerHeaderTimeout, probeTimeout: peerProbeTimeout, excluded: map[ID]time.Time{}, links: map[*peerLink]bool{}}
	u.http = u.transport()
	c.OnChange(u.migrateLinks)
	c.upstream = u
	return u
}

// Unwrap is the way from here (proxy.Wrapper).
func (u *Upstream) Unwrap() proxy.Upstream { return u.next }

// DialRTSP implements proxy.Upstream.
func (u *Upstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Direct || w.Origin != "" {
		return u.next.DialRTSP(ctx, w)
	}
	n := u.owner("splitter", "splitter:"+w.Path, w.Avoid)
	if n == nil {
		return u.next.DialRTSP(ctx, w)
	}
	link, err := u.dialLink(ctx, n, w.Path)
	if err == nil {
		u.pulls.Add(1)
		return link, nil
	}
	if ctx.Err() != nil {
		return nil, proxy.Refused(ctx.Err())
	}
	u.exclude(n, err)
	u.fallbacks.Add(1)
	return u.next.DialRTSP(ctx, w)
}

// link connects to a peer. Between edges RTSP goes in the clear.
func (u *Upstream) dialLink(ctx context.Context, n *Node, path string) (*proxy.Link, error) {
	addr, ok := n.Addr("rtsp")
	if !ok {
		return nil, errNoListener
	}
	conn, err := dialPeer(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	l := u.trackLink(n, conn)
	return &proxy.Link{
		Conn: l, URL: &url.URL{Scheme: "rtsp", Host: addr, Path: path}, Origin: edgeName(n), Mark: u.c.PeerToken(path),
		Leave: l.leave, Fail: func(err error) { u.exclude(n, err) },
	}, nil
}

var errNoListener = errors.New("the edge has no listener in the clear for it")

func dialPeer(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&net.Dialer{Timeout: peerDialTimeout, KeepAlive: keepAliveInterval}).DialContext(ctx, network, addr)
}

// keepAlive is the time between probes of a silent connection.
const keepAliveInterval = 15 * time.Second

// edgeName is a node as an origin (Link.Origin, Want.Avoid).
func edgeName(n *Node) string { return "edge " + n.Name }

// owner is the peer that owns a key, nil if it is this edge's. Peers that have failed,
// or are to be avoided, are passed over.
func (u *Upstream) owner(mode, key string, avoid []string) *Node {
	now := time.Now()
	n := selectOwner(u.c.currentView().edges, mode, key, func(n *Node) bool {
		return !n.Self && (u.isExcluded(n.ID, now) || slices.Contains(avoid, edgeName(n)))
	})
	if n == nil || n.Self {
		return nil
	}
	return n
}

func (u *Upstream) isExcluded(id ID, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	until, ok := u.excluded[id]
	if ok && now.After(until) {
		delete(u.excluded, id)
		ok = false
	}
	return ok
}

// failed passes a peer over for a while.
func (u *Upstream) exclude(n *Node, err error) {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, errNoListener) {
		return
	}
	now := time.Now()
	fresh := !u.isExcluded(n.ID, now)
	u.mu.Lock()
	u.excluded[n.ID] = now.Add(exclusionTTL)
	u.mu.Unlock()
	if fresh {
		u.c.log.Warn("edge failed, others are asked", zap.String("edge", n.Name), zap.Error(err))
	}
}

// sharing is the Upstream's part of the status.
func (u *Upstream) status() *sharingStatus {
	if u == nil {
		return nil
	}
	s := &sharingStatus{Pulls: u.pulls.Load(), Fills: u.fills.Load(), Fallbacks: u.fallbacks.Load()}
	now := time.Now()
	for _, n := range u.c.currentView().nodes {
		if u.isExcluded(n.ID, now) {
			s.Excluded = append(s.Excluded, n.Name)
		}
	}
	return s
}

type sharingStatus struct {
	Pulls     uint64   `json:"pulls_from_edges_total"`
	Fills     uint64   `json:"fills_from_edges_total"`
	Fallbacks uint64   `json:"edges_failed_total"`
	Excluded  []string `json:"edges_passed_over,omitempty"`
}

// An edgeError is what came of asking an edge.
type edgeError struct {
	edge string
	err  error
}

func (e *edgeError) Error() string {
	return fmt.Sprintf("edge %s: %s", e.edge, strings.TrimPrefix(e.err.Error(), "net/http: "))
}
func (e *edgeError) Unwrap() error { return e.err }
