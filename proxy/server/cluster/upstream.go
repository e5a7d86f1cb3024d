package cluster

import (
	"context"
	"fmt"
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
	"weir/proxy/sys/moment"
)

const (
	// peerDialTimeout limits connecting to another edge. It is short, because edges are close to each other and a
	// failed request falls back to the origin.
	peerDialTimeout = time.Second
	// exclusionTTL is how long this edge sends no requests to another edge that has failed. probeLoop checks meanwhile
	// whether that edge has recovered.
	exclusionTTL = 5 * time.Second
)

// An Upstream is a [proxy.Upstream] that fetches through the edge that owns a stream or object. It goes to the origin
// if this edge is the owner, or if the owner is alive and cannot serve the request.
//
// A request that fails or hangs starts a probe. A peer that fails the probe is excluded until it responds to the one
// that it gets every second. Its keys move to the next edge in rendezvous order, so edges that lose the same owner
// agree on the new one. The keys of an edge that is cut off from their origins move to its stand-ins.
type Upstream struct {
	c          *Cluster
	next       proxy.Upstream
	origins    proxy.Origins          // those behind next
	isLocal    func(path string) bool // next serves the path from a folder of this edge
	directory  *directory
	http       *http.Transport
	pulls      atomic.Uint64 // RTSP links opened to peers
	fills      atomic.Uint64 // HTTP requests served by peers
	inherited  atomic.Uint64 // fills served by an object's previous owner
	fallbacks  atomic.Uint64 // requests sent elsewhere because a peer failed
	exclusions atomic.Uint64 // times that a peer was newly excluded

	// Only tests change these.
	headerTimeout, probeTimeout, previousTimeout time.Duration
	after                                        func(time.Duration) <-chan time.Time

	probes     singleflight.Group // by node ID
	lastProbes sync.Map           // ID to probeResult
	excludedAt moment.Time        // the start of the last exclusion

	mu       sync.Mutex
	excluded map[ID]time.Time // failed peers, and when their exclusion ends
	links    map[*peerRTSPConn]bool
	dials    map[*peerHangDetector]bool // of links that are being opened
}

var _ interface {
	proxy.Upstream
	proxy.PeerRequester
} = (*Upstream)(nil)

// Upstream wraps next, the direct route to the origins, so that pulls and fills go through the owning edge. Only the
// paths for which isLocal is true never do. It returns nil if sharing is off, or if there are no keys with which edges
// could authenticate. Call it once, before Run.
func (c *Cluster) Upstream(next proxy.Upstream, origins proxy.Origins, isLocal func(path string) bool) *Upstream {
	if c.opt.Share == "off" || len(c.keys()) == 0 {
		c.log.Info("edges do not share pulls and fills", zap.String("share", c.opt.Share),
			zap.Int("keys", len(c.keys())))
		c.lacksKeys = c.opt.Share != "off"
		return nil
	}
	u := &Upstream{
		c: c, next: next, origins: origins, isLocal: isLocal,
		headerTimeout: peerHeaderTimeout, probeTimeout: peerProbeTimeout,
		previousTimeout: previousOwnerTimeout, after: time.After,
		excluded: map[ID]time.Time{}, links: map[*peerRTSPConn]bool{}, dials: map[*peerHangDetector]bool{},
	}
	u.http = c.newTransport(alpnHTTP)
	u.directory = newDirectory(c)
	c.OnChange(u.migrateLinks)
	c.upstream = u
	return u
}

// DialRTSP implements proxy.Upstream.
func (u *Upstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Edge != "" {
		return u.dialEdge(ctx, w)
	}
	if w.Direct || w.Origin != "" {
		return u.next.DialRTSP(ctx, w)
	}
	n := u.ownerWithinReach("splitter:"+w.Path, proxy.OriginRoute{Path: w.Path, IsHTTP: w.HTTP}, w.Avoid)
	if n == nil {
		return u.next.DialRTSP(ctx, w)
	}
	link, err := u.dialLink(ctx, n, w.Path)
	if err == nil {
		return link, nil
	}
	if ctx.Err() != nil {
		return nil, proxy.Refused(ctx.Err())
	}
	u.fallbacks.Add(1)
	if u.confirmFailure(n, err) {
		return u.DialRTSP(ctx, w)
	}
	return u.next.DialRTSP(ctx, w)
}

// dialEdge connects to the edge that w names. Its link has no Leave, because only the caller knows where else to go.
func (u *Upstream) dialEdge(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	n := u.peerNamed(w.Edge)
	if n == nil {
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, Err: errNoEdge}
	}
	link, err := u.dialLink(ctx, n, w.Path)
	if err != nil {
		if ctx.Err() == nil {
			u.confirmFailure(n, err)
		}
		return nil, &proxy.Refusal{Reason: proxy.OriginDown, Err: &peerError{n.Name, err}}
	}
	link.Leave = nil
	return link, nil
}

// dialLink opens an RTSP connection to a peer.
func (u *Upstream) dialLink(ctx context.Context, n *Node, path string) (*proxy.Link, error) {
	conn, err := u.dialRTSP(ctx, n)
	if err != nil {
		return nil, err
	}
	u.pulls.Add(1)
	l := u.trackLink(n, conn)
	return &proxy.Link{
		Conn: l, URL: &url.URL{Scheme: "rtsp", Host: n.Gossip.String(), Path: path}, Origin: edgeName(n),
		Epoch: n.Epoch, Mark: u.c.PeerToken(path), Leave: l.leave, Fail: func(err error) { u.confirmFailure(n, err) },
	}, nil
}

// edgeName returns a peer's name as it appears in Link.Origin, and in the list of origins to avoid.
func edgeName(n *Node) string { return "edge " + n.Name }

// peerNamed returns the other node that has the given edgeName, or nil.
func (u *Upstream) peerNamed(edge string) *Node {
	nodes := u.c.currentView().nodes
	for i := range nodes {
		if n := &nodes[i]; !n.Self && edgeName(n) == edge {
			return n
		}
	}
	return nil
}

// owner returns the peer that owns key, or nil if this edge does. It skips excluded peers and those in avoid.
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

// ownerWithinReach is owner, but replaces an edge that is cut off from the origins of route with the first of its
// stand-ins in rendezvous order.
func (u *Upstream) ownerWithinReach(key string, route proxy.OriginRoute, avoid []string) *Node {
	mode, _, _ := strings.Cut(key, ":")
	n := u.owner(mode, key, avoid)
	standIns := u.standInsOf(n, route)
	if len(standIns) == 0 {
		return n
	}
	standIn := selectOwner(u.c.currentView().edges, mode, key, func(n *Node) bool {
		return !slices.Contains(standIns, edgeName(n)) || slices.Contains(avoid, edgeName(n))
	})
	switch {
	case standIn == nil:
		return n
	case standIn.Self:
		return nil
	}
	return standIn
}

// standInsOf returns the stand-ins of a peer, or of this edge if n is nil. It ignores route.Edge.
func (u *Upstream) standInsOf(n *Node, route proxy.OriginRoute) []string {
	route.Edge = u.Self()
	if n != nil {
		route.Edge = edgeName(n)
	}
	return u.origins.StandIns(route)
}

// CanOwn reports whether this edge is among those that own keys. It then sends fills only to edges that precede it in
// rendezvous order, so it can pass on those of other edges without a loop.
func (u *Upstream) CanOwn() bool {
	return slices.ContainsFunc(u.c.currentView().edges, func(n Node) bool { return n.Self })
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

// exclude stops requests to a peer for exclusionTTL, after it has failed a probe.
func (u *Upstream) exclude(n *Node, err error) {
	now := time.Now()
	fresh := !u.isExcluded(n.ID, now)
	u.mu.Lock()
	u.excluded[n.ID] = now.Add(exclusionTTL)
	for dial := range u.dials {
		if dial.n.ID == n.ID {
			dial.onHang()
		}
	}
	u.mu.Unlock()
	if !fresh {
		return
	}
	u.exclusions.Add(1)
	u.excludedAt.Store(now)
	if current := u.peerNamed(edgeName(n)); current != nil && current.State == Draining {
		u.c.log.Info("draining peer edge no longer responds", zap.String("edge", n.Name), zap.Error(err))
		return
	}
	u.c.log.Warn("peer edge failed; excluding it until it responds", zap.String("edge", n.Name), zap.Error(err))
}

// status returns the counts of fetches through other edges for the cluster's status, or nil if u is nil.
func (u *Upstream) status() *peerFetchStatus {
	if u == nil {
		return nil
	}
	s := &peerFetchStatus{
		Pulls: u.pulls.Load(), Fills: u.fills.Load(), Fallbacks: u.fallbacks.Load(), Exclusions: u.exclusions.Load(),
	}
	now := time.Now()
	for _, n := range u.c.currentView().nodes {
		if u.isExcluded(n.ID, now) {
			s.Excluded = append(s.Excluded, n.Name)
		}
	}
	return s
}

// peerFetchStatus counts the pulls and fills that went through other edges.
type peerFetchStatus struct {
	Pulls      uint64   `json:"pulls_from_edges_total"`
	Fills      uint64   `json:"fills_from_edges_total"`
	Fallbacks  uint64   `json:"edges_failed_total"`
	Exclusions uint64   `json:"edges_excluded_total"`
	Excluded   []string `json:"edges_passed_over,omitempty"`
}

// A peerError is the error of a request to a peer.
type peerError struct {
	edge string
	err  error
}

func (e *peerError) Error() string {
	return fmt.Sprintf("edge %s: %s", e.edge, strings.TrimPrefix(e.err.Error(), "net/http: "))
}
func (e *peerError) Unwrap() error { return e.err }
