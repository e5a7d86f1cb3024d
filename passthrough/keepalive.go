package passthrough

import (
	"sync/atomic"
	"time"

	"weir/proxy/protocol/rtsp"
	"weir/proxy/sys/moment"
)

// timeoutGrace is added to the session timeout announced to a UDP viewer (RFC 2326 §12.37), to tolerate a lost
// keep-alive.
const timeoutGrace = 10 * time.Second

// keepaliveState tracks a session's liveness in both directions: activity from the viewer, and requests to the origin.
type keepaliveState struct {
	timeout     time.Duration              // announced to the viewer; at most the origin's timeout
	lastSeen    moment.Time                // last request or datagram from the viewer
	controlConn atomic.Pointer[viewerConn] // connection of the viewer's last request in this session
	lastRequest moment.Time                // last request sent to the origin
	interval    atomic.Int64               // period of the relay's own keep-alives in ns; 0 if the viewer's suffice
	checking    atomic.Bool                // a check is in progress
}

// touch records activity from the viewer.
func (k *keepaliveState) touch() { k.lastSeen.Store(time.Now()) }

// touchFrom records a request from the viewer, and the connection on which it arrived.
func (k *keepaliveState) touchFrom(c *viewerConn) {
	k.touch()
	k.controlConn.Store(c)
}

// isOrphaned reports whether the session's control connection has closed.
func (k *keepaliveState) isOrphaned() bool { return k.controlConn.Load().closed.Load() }

// viewerIdle returns the time since the viewer's last activity in the session or on its control connection.
func (k *keepaliveState) viewerIdle(now time.Time) time.Duration {
	return min(now.Sub(k.lastSeen.Load()), now.Sub(k.controlConn.Load().lastActive.Load()))
}

// originIdle returns the time since the last request to the origin in this session.
func (k *keepaliveState) originIdle(now time.Time) time.Duration {
	return now.Sub(k.lastRequest.Load())
}

// checkKeepalive runs periodically. It tears down a UDP session whose viewer has timed out. For a viewer that sends
// only RTCP, it sends keep-alives to the origin.
func (s *session) checkKeepalive(now time.Time) {
	k := &s.keepalive
	if every := time.Duration(k.interval.Load()); every > 0 && k.originIdle(now) > every {
		s.upstream().sendInternal("OPTIONS", s)
	}
	if !s.isUDP() {
		return // a TCP session ends with its connection, which proxy/server/front monitors
	}
	limit := k.timeout + timeoutGrace
	if k.isOrphaned() && s.playing.Load() {
		limit = min(limit, rtsp.OrphanTimeout)
	}
	switch {
	case k.viewerIdle(now) > limit:
		s.upstream().sendInternal("TEARDOWN", s)
		s.end("session timeout")
	case k.originIdle(now) > k.timeout/2:
		s.upstream().sendInternal("OPTIONS", s)
	}
}
