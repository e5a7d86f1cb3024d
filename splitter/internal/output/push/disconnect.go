package push

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"time"

	"weir/proxy"
)

// RTMP servers refuse a key, end a broadcast and crash in the same way: the connection closes. The circumstances have
// to show which it was.

const (
	// refusalTimeout is how long after the first frame a disconnect may be a refusal. Some servers confirm a stream
	// before they check its key.
	refusalTimeout = 5 * time.Second
	// busyTimeout is how long an origin may keep a name for a connection that has broken. SRS takes up to 10 s.
	busyTimeout = 15 * time.Second
	// minIdleTimeout is the shortest pause of the media for which an origin may close a connection.
	minIdleTimeout = 900 * time.Millisecond
	// secondCloseTTL is how long after a close of unclear cause a second one is final.
	secondCloseTTL = 10 * time.Minute
	// restartTimeout is how long a restart or a broken link may take to close all connections.
	restartTimeout = 2 * time.Second
)

var errEndedByOrigin = Rejection(proxy.Forbidden, "it has ended the broadcast")

// A disconnect describes how a connection that carried media has ended.
type disconnect struct {
	origin      string
	at          time.Time
	lasted      time.Duration
	wasAccepted bool // the origin was past any check of the key
	wasFlowing  bool // the origin was receiving media
	isOrderly   bool // the origin has closed it; a reset may come from the network
	others      otherConnections
}

// otherConnections says what has become of an origin's other connections when one was closed.
type otherConnections uint8

const (
	noOthers otherConnections = iota
	othersOpen
	othersClosed // at least one, at the same time
)

func (c *originConn) describeEnd(err error) disconnect {
	d := disconnect{origin: c.link.Origin, at: time.Now(), lasted: time.Since(c.began)}
	d.isOrderly = errors.Is(err, io.EOF)
	state := c.Liveness()
	d.wasAccepted = state != Unknown || d.lasted >= refusalTimeout
	wasIdle := time.Since(c.lastWrite) > minIdleTimeout || time.Since(c.resumed) < hookDelay
	d.wasFlowing = !wasIdle && state != Stalled
	return d
}

// showsTimeLimit reports whether two connections have lasted equally long.
func (d disconnect) showsTimeLimit(first disconnect) bool {
	return first.origin != "" && (d.lasted-first.lasted).Abs() < 50*time.Millisecond+d.lasted/200
}

// mayBlock reports whether an origin may still reserve the stream's name for the connection of d.
func (d disconnect) mayBlock(origin string) bool {
	return d.origin == origin && !d.isOrderly && time.Since(d.at) < busyTimeout
}

// explainRefusal returns a Rejection in place of err, which has ended a connection before the stream was accepted, if
// the origin still opens sessions.
func (t *OriginTarget) explainRefusal(ctx context.Context, origin string, err error) error {
	switch {
	case ctx.Err() != nil, errors.As(err, new(*proxy.Refusal)), !t.opensSessions(ctx, origin):
		return err
	case t.lost.mayBlock(origin):
		return Rejection(proxy.AlreadyPublished, "it may still have the previous connection")
	}
	return Rejection(proxy.Forbidden, "it has closed the connection; the key may be wrong, or the name in use")
}

// explainEnd returns errEndedByOrigin in place of err if the origin has closed a running stream on purpose.
func (t *OriginTarget) explainEnd(ctx context.Context, d disconnect, err error) error {
	if ctx.Err() != nil || errors.As(err, new(*proxy.Refusal)) {
		return err
	}
	othersNow := t.Connections.noteClose(d)
	if !t.opensSessions(ctx, d.origin) {
		return err
	}
	proxy.Sleep(ctx, hookDelay) // a restart has then closed the other connections too
	d.others = othersNow()
	first := t.unexplained
	isSecond := d.others != othersClosed && first.others != othersClosed && d.at.Sub(first.at) < secondCloseTTL
	switch {
	case !d.wasFlowing:
		return err
	case d.isOrderly && d.others == othersOpen, isSecond, d.showsTimeLimit(first):
		return errEndedByOrigin
	}
	t.unexplained = d
	return err
}

// opensSessions reports whether an origin completes a handshake.
func (t *OriginTarget) opensSessions(ctx context.Context, origin string) bool {
	link, err := t.Upstream.DialRTSP(ctx, t.requestFor(origin))
	if err != nil {
		return false
	}
	c, err := t.connect(ctx, link)
	if err != nil {
		return false
	}
	c.close()
	return true
}

// Connections holds the connections of all forwarded streams of a process. Those that stay open prove that an origin
// has not restarted. The zero value is ready for use.
type Connections struct {
	mu       sync.Mutex
	byOrigin map[string]*connectionCount
}

type connectionCount struct {
	open, closed int       // the latter by the origin or the network
	closedAt     time.Time // the last of them
}

// add changes the number of open connections to an origin.
func (s *Connections) add(origin string, change int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byOrigin == nil {
		s.byOrigin = map[string]*connectionCount{}
	}
	if s.byOrigin[origin] == nil {
		maps.DeleteFunc(s.byOrigin, func(_ string, c *connectionCount) bool {
			return c.open == 0 && time.Since(c.closedAt) > restartTimeout
		})
		s.byOrigin[origin] = &connectionCount{}
	}
	s.byOrigin[origin].open += change
}

// noteClose records that a connection, which is no longer counted, was closed from the other end. The result describes
// the origin's other connections from just before that until it is called.
func (s *Connections) noteClose(d disconnect) func() otherConnections {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := cmp.Or(s.byOrigin[d.origin], &connectionCount{})
	isFirst, hadOthers := time.Since(count.closedAt) > min(restartTimeout, d.lasted), count.open > 0
	count.closed++
	count.closedAt = time.Now()
	closed := count.closed
	return func() otherConnections {
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case !isFirst, count.closed > closed:
			return othersClosed
		case hadOthers && count.open > 0:
			return othersOpen
		}
		return noOthers
	}
}
