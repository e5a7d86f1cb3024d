package edge

import (
	"cmp"
	"context"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"weir/proxy"
)

// A streamHandoffUpstream dials the older processes for a live stream first, and then the wrapped Upstream.
type streamHandoffUpstream struct {
	proxy.Upstream
	older olderProcesses

	// hasSameSource reports whether p and this process have the same source at a path. If the source has been changed
	// or deleted, p has the wrong stream.
	hasSameSource func(ctx context.Context, p *olderProcess, path string) bool
}

// addHandoff lets a mode get live streams from the other processes of this node.
func (n *Node) addHandoff(env *proxy.Env) {
	if n.peerUpstream != nil {
		peers := successorCluster{n.peerUpstream, &n.successor}
		env.Neighbors.Edges, env.Neighbors.Membership = peers, peers
	}
	env.Neighbors.Successor = &n.successor
	if len(n.older) == 0 {
		return
	}
	if n.handed.HasPeers && n.Peers != nil {
		n.Peers.ExpectPeers()
	}
	u := &streamHandoffUpstream{env.Upstream, n.older, n.hasSameSource}
	env.Upstream, env.Neighbors.OldProcess = u, u
}

func (n *Node) hasSameSource(ctx context.Context, p *olderProcess, path string) bool {
	target, ok := callProcess[string](ctx, p, sourceRequest, path)
	return ok && target == n.reloader.currentTarget(path)
}

// outlive waits until the older processes exit, or until the deadline. Only this process has the admin port, and
// a load balancer that checks it would disconnect their viewers. It is on another machine, so an admin
// port on loopback is not worth a slower stop.
func (all olderProcesses) outlive(admin net.Addr, deadline time.Time) {
	if addr, ok := admin.(*net.TCPAddr); !ok || addr.IP.IsLoopback() {
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	for _, p := range all {
		proxy.Wait(ctx, p.exiting)
	}
}

func (p *olderProcess) watchExit() {
	defer close(p.exiting)
	if c := p.dial(context.Background(), exitRequest); c != nil {
		defer c.Close()
		io.Copy(io.Discard, c) //nolint:errcheck // any end counts
	}
}

// DialRTSP implements proxy.Upstream.
func (u *streamHandoffUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	namesOlder := slices.ContainsFunc(u.older, func(p *olderProcess) bool { return p.origin == w.Origin }) // for a check
	if (w.Origin+w.Edge == "" || namesOlder) && !w.Publish {
		if link := u.dialOlder(ctx, w); link != nil {
			return link, nil
		}
	}
	return u.Upstream.DialRTSP(ctx, w)
}

// dialOlder returns a link to the newest of the older processes that has the stream, or nil.
func (u *streamHandoffUpstream) dialOlder(ctx context.Context, w proxy.DialRequest) *proxy.Link {
	for _, p := range slices.Backward(u.older) {
		if slices.Contains(w.Avoid, p.origin) || p.isGone.Load() || !u.hasSameSource(ctx, p, w.Path) {
			continue
		}
		if link := p.borrow(ctx, w.Path); link != nil {
			return link
		}
	}
	return nil
}

// OldProcessFeeds reports whether DialRTSP would connect to an older process for path.
func (u *streamHandoffUpstream) OldProcessFeeds(ctx context.Context, path string) bool {
	link := u.dialOlder(ctx, proxy.DialRequest{Path: path})
	return link != nil && link.Close() == nil
}

// OldProcessWaits reports whether an older process supplies the stream at path, and wants to get it from this one.
func (u *streamHandoffUpstream) OldProcessWaits(path string) bool { return u.older.waitsFor(path) }

// A streamRequest is the last request of an older process for a stream.
type streamRequest struct {
	at     time.Time
	failed string // the origin that it has given up, or ""
}

// OldProcessFailedOrigin returns the origin that an older process has just given up for path, or "". This process would
// otherwise wait for a hanging origin once more.
func (u *streamHandoffUpstream) OldProcessFailedOrigin(path string) (origin string) {
	for _, p := range u.older {
		p.mu.Lock()
		r := p.requested[path]
		p.mu.Unlock()
		if time.Since(r.at) < handoffDialTimeout {
			origin = cmp.Or(origin, r.failed)
		}
	}
	return origin
}

// ReadOldProcess returns the HLS and DASH segments that the old process has of a stream, or nil. Reads fail when ctx is
// done.
func (u *streamHandoffUpstream) ReadOldProcess(ctx context.Context, id string) io.ReadCloser {
	c := u.older.newest().dial(ctx, segmentsPrefix+id)
	if c != nil {
		context.AfterFunc(ctx, func() { c.Close() })
	}
	return c
}

// A borrowedConn carries a stream that an older process pulls.
type borrowedConn struct {
	net.Conn
	from *olderProcess
	path string
}

// borrow is like dialStream, and tracks the link. It returns nil if the process has asked this one for the stream.
func (p *olderProcess) borrow(ctx context.Context, path string) *proxy.Link {
	link := p.dialStream(ctx, path)
	if link == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, isRequested := p.requested[path]; isRequested {
		link.Close()
		return nil
	}
	c := &borrowedConn{link.Conn, p, path}
	link.Conn, p.borrowed[path] = c, append(p.borrowed[path], c)
	return link
}

func (c *borrowedConn) Close() error {
	p := c.from
	p.mu.Lock()
	p.borrowed[c.path] = slices.DeleteFunc(p.borrowed[c.path], func(o *borrowedConn) bool { return o == c })
	if len(p.borrowed[c.path]) == 0 {
		delete(p.borrowed, c.path)
	}
	p.mu.Unlock()
	return c.Conn.Close()
}

// dropLost closes the connections for a stream to the processes that have lost its source, and reports whether there
// were any. Such a process gets the stream from the newest one, so it would go in a circle.
func (all olderProcesses) dropLost(ctx context.Context, path string) (hasDropped bool) {
	for _, p := range all {
		p.mu.Lock()
		conns := slices.Clone(p.borrowed[path])
		p.mu.Unlock()
		if len(conns) == 0 {
			continue
		}
		if c := p.dial(ctx, path); c != nil {
			c.Close()
			continue
		}
		hasDropped = true
		for _, c := range conns {
			c.Close()
		}
	}
	return hasDropped
}

// reverse is called when the process with the given address asks for a stream. It reports false for as long as the
// stream still comes from that process.
func (all olderProcesses) reverse(ctx context.Context, caller, path, failed string) bool {
	for _, p := range all {
		if p.Addr == caller {
			p.mu.Lock()
			p.requested[path] = streamRequest{time.Now(), failed}
			p.mu.Unlock()
		}
	}
	all.dropLost(ctx, path)
	return !all.waitsFor(path)
}

func (all olderProcesses) waitsFor(path string) bool {
	return slices.ContainsFunc(all, func(p *olderProcess) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		_, isRequested := p.requested[path]
		return isRequested && len(p.borrowed[path]) > 0
	})
}

const (
	// introductionInterval is how often the newest process introduces itself to an older one, and learns its pulls.
	introductionInterval = time.Second
	// olderClaimRank is the worst rank of a claim whose edge is not shutting down.
	olderClaimRank = 1<<62 - 1
)

// lead offers this process's streams at self to the older ones until ctx is done. It claims their pulls in the
// cluster, so that no edge opens a second session, and reports where the streams are that they get from other edges.
func (n *Node) lead(ctx context.Context, self streamHandoffEndpoint) {
	directory := n.otherEdges().Directory
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, p := range n.older {
		wg.Go(func() {
			defer p.setPulls(nil, directory)
			var ids map[string]bool
			for ok := true; ok && !p.isGone.Load(); ok = proxy.Sleep(ctx, introductionInterval) {
				in := successorIntroduction{self, p.Addr, n.holdersOf(ids, directory)}
				ids, _ = callProcess[map[string]bool](ctx, p, successorRequest, in)
				p.setPulls(ids, directory)
			}
		})
	}
}

// holdersOf returns successorIntroduction.Holders for an older process's pulls. directory may be nil.
func (n *Node) holdersOf(ids map[string]bool, directory proxy.Directory) map[string]proxy.Holder {
	if directory == nil || n.splitter == nil {
		return nil
	}
	own, holders := n.splitter.OwnPulls(), map[string]proxy.Holder{}
	for id, isFromOrigin := range ids {
		others := directory.Holders(id)
		switch {
		case len(others) > 0 && (!isFromOrigin || n.isOutranked(id, others[0])):
			holders[id] = others[0]
		case !isFromOrigin && own[id]:
			holders[id] = proxy.Holder{Edge: directory.Self()}
		}
	}
	return holders
}

// isOutranked reports whether another edge's claim precedes all of this node's, as after it has stood in for this one.
func (n *Node) isOutranked(id string, other proxy.Holder) bool {
	own, ok := n.peerUpstream.LastRank(id)
	return ok && other.Rank < own
}

func (p *olderProcess) setPulls(ids map[string]bool, directory proxy.Directory) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !proxy.IsClosed(p.introduced) {
		close(p.introduced)
	}
	p.pulls = ids
	for id, withdraw := range p.claims {
		if !ids[id] {
			withdraw()
			delete(p.claims, id)
		}
	}
	for id, isFromOrigin := range ids {
		if isFromOrigin && directory != nil && p.claims[id] == nil {
			p.claims[id] = directory.Announce(id, olderClaimRank)
		}
	}
}

// isPulling reports whether an older process pulls a stream from its source. It waits until that is known.
func (all olderProcesses) isPulling(ctx context.Context, id string) bool {
	return slices.ContainsFunc(all, func(p *olderProcess) bool {
		proxy.Wait(ctx, p.introduced)
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.pulls[id]
	})
}
