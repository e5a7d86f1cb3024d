package rtsp

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/wire"
)

// ErrElsewhere is a User's error for what another rung serves: a connection has one rung, and players dial
// again when it is closed.
var ErrOtherMode = errors.New("path belongs to another rung")

// errGuesses ends the connection of a viewer who goes on guessing.
var errTooManyFailures = errors.New("too many requests were refused")

// maxGuesses is how many requests of a connection may be refused for what they show
// or for how they are written: players try a handful of credentials, as they may
// before the first rung, and not for ever.
const maxFailures = 8

// A Conn is a viewer's connection.
type Conn struct {
	*proxy.RTSPConn // as the front has handed it on
	Out             ResponseWriter

	server    *Server
	in        Reader
	viewer    *proxy.Viewer // as the gate has checked him last; of the present path
	failures  int           // requests that were refused for what they show, up to maxGuesses
	lastSetup *Session      // that the last good SETUP was for, until its TEARDOWN

	// Guarded by Server.mu.
	attached     []*Session    // which the viewer has named on it
	owned        []*Session    // made on it, and not ended
	closing      bool          // End was called: what is still read from it makes no sessions
	disconnected bool          // nothing is read from it any more
	drained      chan struct{} // closed when it has gone and none is left; nil if none was left when it went
}

// NewConn returns a Conn whose answers go to out. It is served by Serve.
func (s *Server) NewConn(rc *proxy.RTSPConn, out ResponseWriter) *Conn {
	return &Conn{RTSPConn: rc, Out: out, server: s, in: Reader{from: rc}, viewer: rc.Viewer}
}

// Viewer is who speaks, as the gate has let him in for what was asked for last.
func (c *Conn) Viewer() *proxy.Viewer { return c.viewer }

// Serve answers requests, and returns when the connection and the sessions made on it have ended. ctx is for
// what the user waits for; to end the connection there is End.
func (c *Conn) Serve(ctx context.Context) {
	if !c.server.addConn(c) {
		c.Out.Close() //nolint:errcheck // nothing was sent
		return
	}
	defer c.server.removeConn(c)
	defer proxy.Recover(c.server.Log, proxy.ScopeRTSP, c.abort)
	err := c.serveFirst(ctx)
	for err == nil {
		if err = c.in.Wait(); err == nil {
			err = c.handleNext(ctx)
		}
	}
	c.finish(err)
}

// abort ends the connection and its sessions after a panic.
func (c *Conn) abort(err error) {
	c.End(err.Error())
	c.detachSessions(err.Error())
}

// serveFirst answers the request that the front has read.
func (c *Conn) serveFirst(ctx context.Context) error {
	first := c.First
	if first == nil || len(first.Raw) == 0 {
		return nil
	}
	c.First = nil // a connection may be kept for days
	if _, err := io.CopyN(io.Discard, c.RTSPConn, int64(len(first.Raw))); err != nil {
		return err
	}
	return c.handleRequest(ctx, first)
}

// ended closes a connection that is read no more, and returns when its sessions have ended.
func (c *Conn) finish(err error) {
	if errors.Is(err, ErrOtherMode) || errors.Is(err, errTooManyFailures) {
		c.debug("connection closed", zap.Error(err))
	}
	c.detachSessions(redactError(err)) // first, so that no more media is queued
	c.Out.Finish()                     // a client that has half-closed still waits for the last response
	c.Out.Close()                      //nolint:errcheck // nothing more can be sent
	c.waitOrphans()
}

// debug writes a line to the log. Most viewers never cause any: a logger for each would be kept for nothing.
func (c *Conn) debug(message string, headers ...zap.Field) {
	if e := c.server.Log.Check(zap.DebugLevel, message); e != nil {
		e.Write(append(headers, zap.Stringer("viewer", c.RemoteAddr()))...)
	}
}

// next reads a message, and answers it if it is a request.
func (c *Conn) handleNext(ctx context.Context) error {
	m, err := c.in.Next()
	if err != nil {
		c.rejectMalformed(err)
		return err
	}
	switch m := m.(type) {
	case *wire.Request:
		return c.handleRequest(ctx, m)
	case *wire.Frame:
		c.Out.Frame(m)
	}
	return nil // answers to nothing, too
}

// complain tells a viewer that nobody can read what they say.
func (c *Conn) rejectMalformed(err error) {
	if !errors.Is(err, wire.ErrMalformed) {
		return
	}
	c.debug("malformed request", zap.String("error", redactError(err)))
	c.reportBadRequest()
	code, phrase := wire.Code(err)
	c.write(&wire.Response{Code: code, Phrase: phrase})
}

// unquoted is an error without what it quotes: credentials may stand anywhere in a
// malformed request.
func redactError(err error) string {
	text, _, _ := strings.Cut(err.Error(), `"`)
	return strings.TrimSpace(text)
}

func (c *Conn) handleRequest(ctx context.Context, req *wire.Request) error {
	res, err := c.respond(ctx, req)
	switch {
	case errors.Is(err, ErrOtherMode):
		return err
	case err != nil:
		return c.refuse(req, proxy.Refused(err))
	case res != nil:
		c.write(res)
	}
	return nil
}

// refuse answers, and ends the connection of a viewer who goes on guessing.
func (c *Conn) refuse(req *wire.Request, r *proxy.Refusal) error {
	c.server.Refused(r.Reason)
	c.debug("request refused", zap.String("method", req.Method), zap.Error(r))
	res := r.Response(req)
	if r.Reason == proxy.UnknownFeature {
		res.Header.Add("Unsupported", strings.Trim(req.Header.Get("Require")+", "+req.Header.Get("Proxy-Require"), ", "))
	}
	c.write(res)
	switch r.Reason {
	case proxy.Unauthorized, proxy.Forbidden, proxy.BadRequest:
		c.failures++
	}
	if c.failures < maxFailures {
		return nil
	}
	return errTooManyFailures
}

// offend tells the gate of what nobody can make sense of.
func (c *Conn) reportBadRequest() { c.server.Gate.Offend(c.viewer.Addr.Addr(), proxy.BadRequest) }

// write answers. A dead connection shows at the next read.
func (c *Conn) write(res *wire.Response) {
	b := responseBuffers.Get().(*[]byte)
	*b = encode((*b)[:0], res)
	c.Out.Write(*b) //nolint:errcheck // see above
	responseBuffers.Put(b)
}

// answers has room for one answer each.
var responseBuffers = sync.Pool{New: func() any { return new([]byte) }}

func encode(b []byte, res *wire.Response) []byte {
	res.Header.Add("Server", "Weir")
	return res.Append(b)
}

// End ends the connection and the sessions made on it.
func (c *Conn) End(reason string) {
	c.server.mu.Lock()
	c.closing = true
	c.server.mu.Unlock()
	for _, s := range c.Sessions() {
		s.Close(reason)
	}
	c.Out.Close() //nolint:errcheck // its reader finds out
}

// Sessions are those that were made on the connection and have not ended.
func (c *Conn) Sessions() []*Session {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return slices.Clone(c.owned)
}

// leave takes note that nothing is read any more. With the connection end the sessions whose media it
// carried, and those that do not play.
func (c *Conn) detachSessions(reason string) {
	now := time.Now()
	c.server.mu.Lock()
	c.disconnected = true
	for _, s := range c.attached {
		s.conns = slices.DeleteFunc(s.conns, func(o *Conn) bool { return o == c })
		s.touch(now)
	}
	sessions := c.attached
	c.attached = nil
	if len(c.owned) > 0 {
		c.drained = make(chan struct{})
	}
	sessions = slices.DeleteFunc(sessions, func(s *Session) bool { return len(s.conns) > 0 || s.udp && s.playing.Load() })
	c.server.mu.Unlock()
	for _, s := range sessions {
		s.end(reason)
	}
}

// lost takes note that a session made on the connection has ended.
func (c *Conn) removeSession(s *Session) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	c.owned = slices.DeleteFunc(c.owned, func(o *Session) bool { return o == s })
	if c.drained != nil && len(c.owned) == 0 {
		close(c.drained)
		c.drained = nil
	}
}

// outlive returns when the last session has ended that was made on a connection that has gone. One whose
// viewer gives no word for the grace it ends, unless another connection carries that on.
func (c *Conn) waitOrphans() {
	c.server.mu.Lock()
	over := c.drained
	c.server.mu.Unlock()
	if over == nil {
		return
	}
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-over:
			return
		case now := <-t.C:
			t.Reset(c.endOrphans(now))
		}
	}
}

// endOrphans ends those of which nothing was heard for too long, and returns when to look again.
func (c *Conn) endOrphans(now time.Time) time.Duration {
	next := sweepInterval
	var expired []*Session
	c.server.mu.Lock()
	for _, s := range c.owned {
		switch left := s.orphanDeadline.Load().Sub(now); {
		case len(s.conns) > 0:
		case left <= 0:
			expired = append(expired, s)
		default:
			next = min(next, left)
		}
	}
	c.server.mu.Unlock()
	for _, s := range expired {
		s.Close("gone without a word")
	}
	return next
}
