package relay

import (
	"sync/atomic"
	"time"

	"weir/proxy/moment"
	"weir/proxy/rtsp"
)

// slack is what a viewer over UDP has beyond the time-out that he was told (RFC 2326 §12.37), for lines that
// lose a keep-alive.
const timeoutGrace = 10 * time.Second

// A lifeline is what keeps a session: signs of life from the viewer, and requests to the origin.
type keepalive struct {
	timeout     time.Duration              // said to the viewer; no more than the origin's
	lastSeen    moment.Time                // sign of life from the viewer
	controlConn atomic.Pointer[viewerConn] // on which the viewer has named the session last
	lastRequest moment.Time                // request to the origin
	interval    atomic.Int64               // how often the origin is to hear of it from us, ns; 0: the viewer sees to that
	checking    atomic.Bool                // look is at work
}

// seen notes a sign of life from the viewer.
func (k *keepalive) touch() { k.lastSeen.Store(time.Now()) }

// heard notes a request: the viewer lives, and has a connection to say so.
func (uc *keepalive) touchFrom(c *viewerConn) {
	uc.touch()
	uc.controlConn.Store(c)
}

// orphan reports whether the connection has gone on which the viewer speaks of the session.
func (k *keepalive) isOrphaned() bool { return k.controlConn.Load().closed.Load() }

// silence is for how long the viewer has given no sign of life.
func (k *keepalive) viewerIdle(now time.Time) time.Duration {
	return min(now.Sub(k.lastSeen.Load()), now.Sub(k.controlConn.Load().lastActive.Load()))
}

// untold is for how long the origin has not heard of the session.
func (k *keepalive) originIdle(now time.Time) time.Duration { return now.Sub(k.lastRequest.Load()) }

// look is called now and then. A session over UDP whose viewer gives no sign of
// life is ended, and the origin told; for one who lives, but speaks by receiver
// reports only, the origin is kept alive by us.
func (s *session) checkKeepalive(now time.Time) {
	k := &s.keepalive
	if every := time.Duration(k.interval.Load()); every > 0 && k.originIdle(now) > every {
		s.upstream().sendInternal("OPTIONS", s)
	}
	if !s.isUDP() {
		return // it ends with its connection, on which the front has an eye
	}
	limit := k.timeout + timeoutGrace
	if k.isOrphaned() && s.playing.Load() {
		limit = min(limit, rtsp.OrphanTimeout)
	}
	switch {
	case k.viewerIdle(now) > limit:
		s.upstream().sendInternal("TEARDOWN", s)
		s.end("no sign of life")
	case k.originIdle(now) > k.timeout/2:
		s.upstream().sendInternal("OPTIONS", s)
	}
}
