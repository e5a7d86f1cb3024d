package origin

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"weir/proxy/sys/tcp"
)

// A firewall that limits the connections of an address fails the dial of a check just as a lost route does. The
// connections that the edge already has tell the two apart.

// maxPinged limits the connections to one origin that a check pings.
const maxPinged = 4

// A socketList holds the connections of an origin's sessions and requests. The zero value is ready for use.
type socketList struct {
	mu      sync.Mutex
	sockets []syscall.RawConn // oldest first; some may be closed
	pruneAt int
}

func (l *socketList) add(c net.Conn) {
	conn, isSocket := c.(syscall.Conn)
	if !isSocket {
		return
	}
	socket, err := conn.SyscallConn()
	if err != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.sockets) >= l.pruneAt {
		l.prune()
	}
	l.sockets = append(l.sockets, socket)
}

// prune forgets the closed sockets. mu must be held.
func (l *socketList) prune() {
	l.sockets = slices.DeleteFunc(l.sockets, func(s syscall.RawConn) bool { return s.Control(func(uintptr) {}) != nil })
	l.pruneAt = 2*len(l.sockets) + maxPinged
}

// newest returns up to maxPinged open sockets.
func (l *socketList) newest() []syscall.RawConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.prune()
	return slices.Clone(l.sockets[max(0, len(l.sockets)-maxPinged):])
}

// isConnectedAtMax reports whether the connections of o have reached its option max. Dials do not count, since they
// keep an origin at its max also when none of them arrives.
func (o *origin) isConnectedAtMax() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.Max > 0 && o.sessions-int(o.dialing.Load()) >= o.Max
}

// ownProbes returns the ways in which o may show that this edge reaches it. At its max, there is no further dial, and
// only a failed ping speaks against that.
func (j *reachJudge) ownProbes(o *origin, limit checkLimit) (all []reachProbe) {
	isAtMax := o.isConnectedAtMax()
	for _, socket := range o.sockets.newest() {
		all = append(all, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, limit.total+o.distance())
			defer cancel()
			err := tcp.Ping(ctx, socket, keepAlive)
			if isAtMax && errors.Is(err, errors.ErrUnsupported) {
				return nil
			}
			return err
		})
	}
	if !isAtMax {
		return append(all, j.dialProbes(o, limit)...)
	}
	if all == nil {
		return []reachProbe{func(context.Context) error { return nil }}
	}
	return all
}

// distance returns the time that a check gets for its round trips to o.
func (o *origin) distance() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	return checkRoundTrips * o.connectTime
}
