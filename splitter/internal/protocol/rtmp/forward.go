package rtmp

import (
	"context"
	"errors"
	"strings"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/sys/moment"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/transport/netio"
)

// An originSession is the connection on which an encoder is forwarded to an origin.
type originSession struct {
	*client
	origin string
	data   *flv.DataRelay
}

// ConnectOrigin is a push.ConnectFunc for an encoder with the given data messages.
func ConnectOrigin(ctx context.Context, l *proxy.Link, data *flv.DataRelay) (push.OriginSession, error) {
	c, err := connect(ctx, l.Conn, originEndpoint(l))
	if err != nil {
		return nil, asRejection(err)
	}
	c.pings.isEnabled = true
	return originSession{c, l.Origin, data}, nil
}

// Publish implements push.OriginSession.
func (s originSession) Publish(ctx context.Context) error { return asRejection(s.publish(ctx)) }

// Try implements push.OriginSession. A server that confirms a stream before it checks the key answers a ping only after
// the check. One that ignores pings has pingTimeout to refuse.
func (s originSession) Try(ctx context.Context) error {
	if err := s.Publish(ctx); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	defer s.interrupt(waiting)()
	replies := mediaReader{conn: s.conn, onCommand: s.handle}
	err := s.send(0, event(eventPing, 0))
	for err == nil && s.Liveness() == push.Unknown {
		_, err = replies.ReadTag()
	}
	if waiting.Err() != nil {
		return ctx.Err()
	}
	return asRejection(err)
}

// Send implements push.OriginSession.
func (s originSession) Send(ctx context.Context, f *live.Feed, p *push.Push, mustMove func() bool) error {
	out, err := openPackager(ctx, f, "")
	if err != nil {
		return err
	}
	from := &sender{feed: f, push: p, out: out, isToOrigin: true, mustMove: mustMove, data: s.data}
	defer from.close()
	_, err = from.sendTo(ctx, s.client, zap.String("origin", s.origin))
	return asRejection(err)
}

// Liveness implements push.OriginSession.
func (s originSession) Liveness() push.Liveness { return s.pings.liveness() }

// asRejection converts an error status of an origin to a push.Rejection. It returns other errors as they are.
func asRejection(err error) error {
	e, ok := errors.AsType[*statusError](err)
	switch {
	case !ok, e.err.Reason == proxy.OriginDown:
		return err
	case strings.HasSuffix(e.status.field(1, "code"), ".BadName"):
		return push.Rejection(proxy.AlreadyPublished, e.err.Err.Error())
	}
	return push.Rejection(proxy.Forbidden, e.err.Err.Error())
}

// A fanoutConn lets the fan-out workers write to an origin as to a viewer. Replies wait for the next burst, so it does
// not suit other pushes, which stay connected while their source is away.
type fanoutConn struct {
	group   *flow.ReceiverGroup
	conn    netio.StreamConn
	replies replyQueue
}

// An uncountedConn is a connection for netio.NewNonblockingWriter whose bytes belong to no listener.
type uncountedConn struct{ borrowedConn }

func (uncountedConn) Sent(int) {}

// useFanout returns the only writer of the connection from now on.
func (c *client) useFanout(group *flow.ReceiverGroup) *fanoutConn {
	replies := make(replyQueue, maxReplies)
	c.out = replies
	return &fanoutConn{group, netio.NewStreamConn(uncountedConn{borrowedConn{c.Conn}}, pushTimeout), replies}
}

func (c *fanoutConn) send(chunks []byte) error {
	for range len(c.replies) {
		chunks = append(chunks, <-c.replies...)
	}
	return c.conn.Send(chunks)
}

const pingInterval, pingTimeout = 2 * time.Second, 3 * time.Second

// A pinger detects a server that hangs or has lost its network, long before TCP or health checks would.
type pinger struct {
	isEnabled      bool
	sent, answered moment.Time
}

// appendIfDue appends a ping to the chunks of a write, unless the last one is recent or unanswered.
func (p *pinger) appendIfDue(b []byte) []byte {
	if !p.isEnabled || p.isPending() || time.Since(p.sent.Load()) < pingInterval {
		return b
	}
	p.sent.Store(time.Now())
	return appendChunks(b, event(eventPing, 0), 0, clientChunkSize)
}

func (p *pinger) isPending() bool { return p.sent.Load().After(p.answered.Load()) }

func (p *pinger) liveness() push.Liveness {
	switch {
	case p.answered.Load().IsZero():
		return push.Unknown
	case p.isPending() && time.Since(p.sent.Load()) > pingTimeout:
		return push.Stalled
	}
	return push.Responsive
}
