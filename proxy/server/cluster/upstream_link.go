package cluster

import (
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"
)

// migrationSpread is the period over which RTSP connections to a draining edge are moved elsewhere, so that they do not
// all arrive at the streams' new owner at once.
const migrationSpread = 2 * time.Second

// A peerRTSPConn is an RTSP connection to another edge. It signals its user to reconnect elsewhere when that edge
// drains.
type peerRTSPConn struct {
	net.Conn
	u          *Upstream
	detector   *peerHangDetector
	hung       atomic.Bool
	leave      chan struct{}
	leaveTimer *time.Timer // nil unless the peer is draining
}

// trackLink wraps a connection to a peer, and tracks it until it is closed.
func (u *Upstream) trackLink(n *Node, c net.Conn) *peerRTSPConn {
	l := &peerRTSPConn{Conn: c, u: u, leave: make(chan struct{})}
	l.detector = &peerHangDetector{u: u, n: n, onHang: l.abort}
	u.mu.Lock()
	u.links[l] = true
	u.mu.Unlock()
	u.migrateLinks() // the peer may have begun to drain during the dial
	return l
}

// abort closes the connection to an edge that has stopped responding, so that a blocked Read returns errHung.
func (c *peerRTSPConn) abort() {
	c.hung.Store(true)
	c.Conn.Close() //nolint:errcheck // the peer does not respond
}

// Read implements net.Conn.
func (c *peerRTSPConn) Read(b []byte) (int, error) {
	c.detector.begin()
	defer c.detector.end()
	n, err := c.Conn.Read(b)
	if err == nil {
		c.detector.n.contact.observeMedia()
	} else if c.hung.Load() {
		err = errHung
	}
	return n, err
}

// Close implements net.Conn.
func (c *peerRTSPConn) Close() error {
	c.u.mu.Lock()
	delete(c.u.links, c)
	if c.leaveTimer != nil {
		c.leaveTimer.Stop()
	}
	c.u.mu.Unlock()
	return c.Conn.Close()
}

// migrateLinks signals the users of RTSP connections to draining edges to reconnect elsewhere, before those edges close
// the connections. It is called when the cluster membership changes.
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
		if l.leaveTimer == nil && draining[l.detector.n.ID] {
			l.leaveTimer = time.AfterFunc(rand.N(migrationSpread), func() { close(l.leave) })
		}
	}
}
