package rtsp

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// ErrOtherMode is a Backend's error for a path that another mode serves. A connection belongs to one mode, so the
// server closes it, and the player reconnects.
var ErrOtherMode = errors.New("path is served by another mode")

// errTooManyFailures closes a connection after maxFailures refused requests.
var errTooManyFailures = errors.New("too many requests were refused")

// maxFailures is the number of requests per connection that may fail with 400, 401 or 403. Players try a few
// credentials, but not indefinitely.
const maxFailures = 8

// A Conn is a client's RTSP connection.
type Conn struct {
	*proxy.RTSPConn // as accepted by package front
	Out             ResponseWriter

	server    *Server
	in        Reader
	first     *wire.Request // the request that package front has read, until it is handled
	viewer    *proxy.Viewer // result of the last admission check, for the current path
	denied    *proxy.Viewer // has just failed such a check, until that is recorded
	failures  int           // requests that failed with 400, 401 or 403
	lastSetup *Session      // session of the last successful SETUP, until its TEARDOWN

	// Guarded by Server.mu.
	attached     []*Session    // sessions that requests on this connection have referred to
	owned        []*Session    // open sessions that were created on this connection
	closing      bool          // End was called; no new session may be created
	disconnected bool          // the read loop has ended
	drained      chan struct{} // closed when the last owned session ends after the disconnect; nil if none was left
}

// NewConn returns a Conn that writes its responses to out. It takes over rc.First. Call Serve on it.
func (s *Server) NewConn(rc *proxy.RTSPConn, out ResponseWriter) *Conn {
	c := &Conn{RTSPConn: rc, Out: out, server: s, in: Reader{from: rc.Conn}, first: rc.First, viewer: rc.Viewer}
	rc.First = nil // not later: rc.Close reads all of rc, and End may call it on another goroutine
	return c
}

// Viewer returns the client as admission control last checked it.
func (c *Conn) Viewer() *proxy.Viewer { return c.viewer }

// Serve handles requests, and returns when the connection and all sessions created on it have ended. ctx cancels calls
// of the Backend; use End to close the connection.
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

// serveFirst handles the request that package front has already read.
func (c *Conn) serveFirst(ctx context.Context) error {
	first := c.first
	if first == nil || len(first.Raw) == 0 {
		return nil
	}
	c.first = nil // free it, because a connection may last for days
	if _, err := io.CopyN(io.Discard, c.RTSPConn, int64(len(first.Raw))); err != nil {
		return err
	}
	return c.handleRequest(ctx, first)
}

// finish closes the connection after the read loop has ended, and waits for the sessions created on it.
func (c *Conn) finish(err error) {
	if errors.Is(err, ErrOtherMode) || errors.Is(err, errTooManyFailures) {
		c.debug("connection closed", zap.Error(err))
	}
	c.detachSessions(redactError(err)) // first, so that no more media is queued
	c.Out.Finish()                     // a client that has half-closed still waits for the last response
	c.Out.Close()                      //nolint:errcheck // nothing more can be sent
	c.waitOrphans()
}

// debug logs a message with the client's address. It avoids a logger per connection, which most would never use.
func (c *Conn) debug(message string, headers ...zap.Field) {
	if e := c.server.Log.Check(zap.DebugLevel, message); e != nil {
		e.Write(append(headers, zap.Stringer("viewer", c.RemoteAddr()))...)
	}
}

// handleNext reads and handles one message.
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
	return nil // responses are ignored
}

// rejectMalformed sends an error response if err reports a malformed request.
func (c *Conn) rejectMalformed(err error) {
	if !errors.Is(err, wire.ErrMalformed) {
		return
	}
	c.debug("malformed request", zap.String("error", redactError(err)))
	c.reportBadRequest()
	code, phrase := wire.Code(err)
	c.write(&wire.Response{Code: code, Phrase: phrase})
}

// redactError returns the text of err up to its first quote. The quoted input may contain credentials.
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

// refuse sends an error response. It returns errTooManyFailures if the connection should be closed.
func (c *Conn) refuse(req *wire.Request, r *proxy.Refusal) error {
	c.server.Refused(r.Reason)
	c.server.Recorder.Refuse(cmp.Or(c.denied, c.viewer), req.Method, r)
	c.denied = nil
	c.debug("request refused", zap.String("method", req.Method), zap.Error(r))
	res := r.Response(req)
	if r.Reason == proxy.UnknownFeature {
		res.Header.Add("Unsupported",
			strings.Trim(req.Header.Get("Require")+", "+req.Header.Get("Proxy-Require"), ", "))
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

// reportBadRequest reports a malformed request to admission control, which may ban the client.
func (c *Conn) reportBadRequest() { c.server.Gate.Offend(c.viewer.Addr.Addr(), proxy.BadRequest) }

// write sends a response.
func (c *Conn) write(res *wire.Response) {
	b := responseBuffers.Get().(*[]byte)
	*b = encode((*b)[:0], res)
	c.Out.Write(*b) //nolint:errcheck // a broken connection fails the next read
	responseBuffers.Put(b)
}

// responseBuffers pools the buffers in which responses are encoded.
var responseBuffers = sync.Pool{New: func() any { return new([]byte) }}

func encode(b []byte, res *wire.Response) []byte {
	res.Header.Add("Server", "Weir")
	return res.Append(b)
}

// End closes the connection and ends the sessions that were created on it.
func (c *Conn) End(reason string) {
	c.server.mu.Lock()
	c.closing = true
	c.server.mu.Unlock()
	for _, s := range c.Sessions() {
		s.Close(reason)
	}
	c.Out.Close() //nolint:errcheck // the read loop handles the close
}

// Sessions returns the open sessions that were created on the connection.
func (c *Conn) Sessions() []*Session {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	return slices.Clone(c.owned)
}

// detachSessions marks the connection as disconnected, and ends the sessions that have no other connection, unless they
// are playing over UDP.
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
	sessions = slices.DeleteFunc(sessions, func(s *Session) bool {
		return len(s.conns) > 0 || s.udp && s.playing.Load()
	})
	c.server.mu.Unlock()
	for _, s := range sessions {
		s.end(reason)
	}
}

// removeSession records that a session created on the connection has ended.
func (c *Conn) removeSession(s *Session) {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	c.owned = slices.DeleteFunc(c.owned, func(o *Session) bool { return o == s })
	if c.drained != nil && len(c.owned) == 0 {
		close(c.drained)
		c.drained = nil
	}
}

// waitOrphans blocks, after the client has disconnected, until all sessions created on the connection have ended. It
// ends a session that has no other connection once its client has sent no RTCP for the orphan timeout.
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

// endOrphans ends the sessions that have lost their RTSP connection and have timed out. It returns the delay until the
// next check.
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
		s.Close("timed out after disconnect")
	}
	return next
}
