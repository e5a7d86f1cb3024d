package cluster

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"
)

// handOverWithin is over how long the pulls from an edge that drains are spread, so that
// the next owner is not met by all of them at once.
const migrationSpread = 2 * time.Second

// A peerLink is a connection to another edge, and what tells its user to leave when that
// one drains.
type peerLink struct {
	*net.TCPConn
	u          *Upstream
	peer       ID
	detector   *hangDetector
	hung       atomic.Bool
	leave      chan struct{}
	leaveTimer *time.Timer // nil: the edge does not drain
}

// joins notes a connection to a peer until it is closed.
func (u *Upstream) trackLink(n *Node, c net.Conn) *peerLink {
	l := &peerLink{TCPConn: c.(*net.TCPConn), u: u, peer: n.ID, leave: make(chan struct{})}
	l.detector = u.newHangDetector(n, l.abort)
	u.mu.Lock()
	u.links[l] = true
	u.mu.Unlock()
	u.migrateLinks() // the edge may have begun to drain while it was dialed
	return l
}

// breakOff ends a Read that waits for an edge that hangs.
func (l *peerLink) abort() {
	l.hung.Store(true)
	l.TCPConn.Close() //nolint:errcheck // nothing can be said any more
}

// Read implements net.Conn.
func (l *peerLink) Read(b []byte) (int, error) {
	l.detector.begin()
	defer l.detector.end()
	n, err := l.TCPConn.Read(b)
	if err != nil && l.hung.Load() {
		l.u.exclude(l.detector.n, errHung)
		err = errHung
	}
	return n, err
}

// Close implements net.Conn.
func (l *peerLink) Close() error {
	l.u.mu.Lock()
	delete(l.u.links, l)
	if l.leaveTimer != nil {
		l.leaveTimer.Stop()
	}
	l.u.mu.Unlock()
	return l.TCPConn.Close()
}

// handOver tells whoever pulls from an edge that drains to pull from another one, before
// it is cut off there. It is called when the cluster has changed.
func (u *Upstream) migrateLinks() {
	draining := map[ID]bool{}
	for _, n := range u.c.currentView().nodes {
		if n.State == Draining {
			draining[n.ID] = true
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	for l := range u.links {
		if l.leaveTimer == nil && draining[l.peer] {
			l.leaveTimer = time.AfterFunc(rand.N(migrationSpread), func() { close(l.leave) })
		}
	}
}
