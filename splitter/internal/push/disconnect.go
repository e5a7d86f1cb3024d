package push

import (
	"context"
	"errors"
	"io"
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
	// secondCloseTTL is how long after a close of unclear cause a second one is final. Later, it is final only if
	// both connections have lasted equally long, within timeLimitMargin, as they do under an origin's time limit.
	secondCloseTTL  = 10 * time.Minute
	timeLimitMargin = time.Minute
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
}

func (c *originConn) describeEnd(err error) disconnect {
	d := disconnect{origin: c.link.Origin, at: time.Now(), lasted: time.Since(c.began), isOrderly: errors.Is(err, io.EOF)}
	state := c.Liveness()
	d.wasAccepted = state != Unknown || d.lasted >= refusalTimeout
	wasIdle := time.Since(c.lastWrite) > minIdleTimeout || time.Since(c.resumed) < hookDelay
	d.wasFlowing = !wasIdle && state != Stalled
	return d
}

// repeats reports whether d is the second close after first.
func (d disconnect) repeats(first disconnect) bool {
	isTimeLimit := (d.lasted-first.lasted).Abs() < timeLimitMargin && d.lasted > secondCloseTTL/2
	return d.at.Sub(first.at) < secondCloseTTL || isTimeLimit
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
	isAlone := t.Connections.noteClose(d.origin)
	if !t.opensSessions(ctx, d.origin) {
		return err
	}
	proxy.Sleep(ctx, hookDelay) // a restart has then closed the other connections too
	switch {
	case !d.wasFlowing:
		return err
	case d.isOrderly && isAlone(), d.repeats(t.unexplained):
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
		s.byOrigin[origin] = &connectionCount{}
	}
	s.byOrigin[origin].open += change
	if s.byOrigin[origin].open == 0 {
		delete(s.byOrigin, origin)
	}
}

// noteClose records that a connection, which is no longer counted, was closed from the other end. isAlone reports
// whether the origin had other connections, and has closed none of them just before or since.
func (s *Connections) noteClose(origin string) (isAlone func() bool) {
	const restartTimeout = 2 * time.Second
	s.mu.Lock()
	defer s.mu.Unlock()
	count := s.byOrigin[origin]
	if count == nil {
		return func() bool { return false }
	}
	isFirst := time.Since(count.closedAt) > restartTimeout
	count.closed++
	count.closedAt = time.Now()
	closed := count.closed
	return func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return isFirst && count.closed == closed && count.open > 0
	}
}
