package front

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// acceptRTSP serves each connection of l, if it is enabled, on its own goroutine.
func (f *Front) acceptRTSP(ctx context.Context, l *listener) {
	for l != nil {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		c := nc.(*conn)
		cctx, cancel := context.WithCancel(ctx)
		f.track(c, cancel)
		go f.serveRTSP(cctx, cancel, c, nil)
	}
}

// serveRTSP checks an RTSP connection with admission control, passes it to the handler, and then closes it. For RTSP
// over HTTP, tunnel returns the tunneled stream.
//
// This and the functions below it, down to the read, keep their stack frames small. The garbage collector halves the
// 8 KiB stack of an idle viewer only if they take less than 1,248 bytes together.
func (f *Front) serveRTSP(ctx context.Context, cancel context.CancelFunc, c *conn, tunnel func() net.Conn) {
	defer proxy.Recover(f.log, proxy.ScopeRTSP, nil)
	defer f.closeRTSP(c, cancel)
	for rc := f.admitRTSP(ctx, c, tunnel); rc != nil; rc = replayRTSP(rc) {
		f.cfg.Handler.ServeRTSP(proxy.WithStopper(ctx, &abortableRequest{cancel: cancel}), rc)
	}
}

// replayRTSP is called after the handler has returned. It returns nil unless that has called Replay.
func replayRTSP(rc *proxy.RTSPConn) *proxy.RTSPConn {
	old, ok := rc.Conn.(*rtspConn)
	if !ok || !old.isReleased.Load() || old.SetWriteDeadline(time.Time{}) != nil {
		return nil
	}
	first := old.nextFirst
	first.Raw = first.Append(nil)
	next := &rtspConn{Conn: old.Conn, socket: old.socket, idleTimeout: old.idleTimeout}
	next.replay = slices.Concat(first.Raw, old.replay)
	return next.forHandler(first, rc.Viewer)
}

func (f *Front) closeRTSP(c *conn, cancel context.CancelFunc) {
	switch {
	case c.tunnel != nil:
		c.tunnel.Close()
	case !c.inTunnel:
		c.Close()
	}
	cancel()
	f.untrack(c)
}

// maxRefusals is the number of refused requests after which an RTSP connection is closed. Players try only a few
// credentials.
const maxRefusals = 8

// admitRTSP reads requests until admission control accepts one. It returns nil if none is accepted.
func (f *Front) admitRTSP(ctx context.Context, c *conn, tunnel func() net.Conn) *proxy.RTSPConn {
	if tunnel == nil && f.awaitHandshake(ctx, c) != nil {
		return nil
	}
	deadline := time.Now().Add(f.cfg.RequestTimeout)
	var stream net.Conn
	if tunnel != nil {
		stream = tunnel()
	} else {
		stream, _ = c.handshake(ctx, deadline)
	}
	if stream == nil {
		return nil
	}
	rc := &rtspConn{Conn: stream, socket: c, idleTimeout: f.cfg.IdleTimeout}
	for range maxRefusals {
		first, err := f.readFirst(ctx, rc, deadline)
		if h := (*rtspTunnelHalf)(nil); errors.As(err, &h) && c.tunnel == nil {
			if stream = f.joinTunnel(c, stream, h); stream == nil {
				return nil
			}
			rc.Conn, deadline = stream, time.Now().Add(f.cfg.RequestTimeout)
			continue
		}
		if err != nil {
			return nil
		}
		v, err := f.checkRTSP(ctx, c, first)
		if err == nil {
			return rc.forHandler(first, v)
		}
		f.outcomes.Refuse(v, first.Method, err)
		refusal := proxy.Refused(err)
		if f.writeResponse(rc, refusal.Response(first)) != nil || !isRetryable(refusal.Reason) {
			return nil
		}
		rc.replay = rc.replay[len(first.Raw):] // the refused request is not read again
		deadline = time.Time{}                 // only the idle timeout applies from here on
	}
	return nil
}

// isRetryable reports whether a refused client may succeed later on the same connection, with credentials or once there
// is capacity.
func isRetryable(r proxy.Reason) bool {
	switch r {
	case proxy.Unauthorized, proxy.Full, proxy.TooMany, proxy.TooFast, proxy.NoBandwidth, proxy.Overloaded,
		proxy.AuthUnavailable:
		return true
	}
	return false
}

// readFirst returns the connection's first RTSP request other than OPTIONS. It closes the connection if ctx is done
// first, and sends an error response if the request is malformed.
func (f *Front) readFirst(ctx context.Context, c *rtspConn, deadline time.Time) (*wire.Request, error) {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	first, err := f.firstRequest(c, deadline)
	if !stop() {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, wire.ErrMalformed) {
		f.log.Debug("bad first request", zap.Stringer("viewer", c.RemoteAddr()),
			zap.String("error", withoutQuotedInput(err)))
		f.cfg.Gate.Offend(addrPort(c.RemoteAddr()).Addr(), proxy.BadRequest)
		code, phrase := wire.Code(err)
		f.writeResponse(c, &wire.Response{Code: code, Phrase: phrase}) //nolint:errcheck // closing anyway
	}
	return first, err
}

// withoutQuotedInput returns err's text up to its first quotation, because any part of a malformed request may contain
// credentials.
func withoutQuotedInput(err error) string {
	text, _, _ := strings.Cut(err.Error(), `"`)
	return strings.TrimSpace(text)
}

// checkRTSP identifies the viewer of req and checks it with admission control. It also returns a refused viewer.
func (f *Front) checkRTSP(ctx context.Context, c *conn, req *wire.Request) (*proxy.Viewer, error) {
	remote := addrPort(c.RemoteAddr())
	viewer := proxy.Viewer{Addr: remote, Protocol: "rtsp", Secure: c.l.tls != nil}
	viewer.Certificate = c.certName
	v, err := viewer.ForRequest(req)
	if err != nil {
		if u, parseErr := req.Target(); parseErr != nil || !isLegacyEncoding(u.Path) {
			f.cfg.Gate.Offend(remote.Addr(), proxy.BadRequest)
		}
		return &viewer, err
	}
	if v.Peer, err = f.isPeer(req.Header.Get(peerHeader), v.Path); err != nil {
		return v, err
	}
	v.Publish = f.cfg.CanPublish && req.Method == "ANNOUNCE"
	v.CanRedirect = req.Method == "DESCRIBE" && f.canRedirect(v)
	return v, f.cfg.Gate.Check(ctx, v)
}

// peerHeader carries the token with which an edge authenticates to another.
const peerHeader = "Weir-Peer"

// isPeer reports whether token authenticates another edge of the cluster. An invalid token is an error, and its sender
// is not served as a viewer, because two edges could then pull a stream from each other in a loop.
func (f *Front) isPeer(token, path string) (bool, error) {
	if token == "" || f.cfg.Peer == nil {
		return false, nil
	}
	if f.cfg.Peer(token, path) {
		return true, nil
	}
	now := time.Now().Unix()
	if last := f.lastTokenWarning.Load(); now-last >= 60 && f.lastTokenWarning.CompareAndSwap(last, now) {
		f.log.Warn(
			"invalid Weir-Peer token; check that all edges have the same keys and synchronized clocks")
	}
	return false, &proxy.Refusal{Reason: proxy.PeerChain}
}

// readerPool holds the readers for first RTSP requests.
var readerPool = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 4096) }}

// firstRequest responds to OPTIONS requests itself, and returns the first request with another method. Later reads of c
// return that request's bytes again, followed by the rest of the input. The client must send its initial request, of
// any method, before the deadline.
func (f *Front) firstRequest(c *rtspConn, deadline time.Time) (*wire.Request, error) {
	br := readerPool.Get().(*bufio.Reader)
	br.Reset(c)
	defer func() { br.Reset(nil); readerPool.Put(br) }()
	r := wire.NewReader(br)
	c.SetReadDeadline(deadline) //nolint:errcheck // the read reports it
	if req, rest := peekHTTPRequest(br); req != nil {
		if err := f.divertHTTP(c, req, rest); err != nil {
			return nil, err
		}
	}
	for {
		m, err := r.Next()
		if err != nil {
			return nil, err
		}
		req, ok := m.(*wire.Request)
		switch {
		case !ok:
			return nil, errors.Join(wire.ErrMalformed, errors.New("not a request"))
		case req.Header.Get("CSeq") == "":
			return nil, errors.Join(wire.ErrMalformed, errors.New("no CSeq"))
		case req.Method != "OPTIONS":
			rest, _ := br.Peek(br.Buffered())
			c.replay = append(append([]byte(nil), req.Raw...), rest...)
			return req, c.SetReadDeadline(time.Time{})
		}
		if err := f.writeResponse(c, f.optionsResponse(req, c.socket)); err != nil {
			return nil, err
		}
		switch {
		case !f.handedOver.Load():
			deadline = time.Time{} // only the idle timeout applies from here on
		case deadline.IsZero(): // after an upgrade, a health check must not keep this process alive
			deadline = time.Now().Add(f.cfg.RequestTimeout)
		}
		c.SetReadDeadline(deadline) //nolint:errcheck // the next read reports it
	}
}

var errHealthCheckServed = errors.New("the connection was for an HTTP health check")

// divertHTTP handles an HTTP request on the RTSP port, which rest follows. It returns an *rtspTunnelHalf,
// errHealthCheckServed, or nil if the request is neither.
func (f *Front) divertHTTP(c *rtspConn, req *http.Request, rest []byte) error {
	if h := parseTunnelLeg(req); h != nil {
		h.rest = bytes.Clone(rest)
		return h
	}
	if !isHTTPHealthCheck(req) {
		return nil
	}
	rec := &responseRecorder{header: http.Header{}}
	f.serveHTTPHealthCheck(rec, req, c.socket)
	c.Write(rec.format(req)) //nolint:errcheck // closing anyway
	return errHealthCheckServed
}

// optionsResponse returns the response to RTSP OPTIONS on c.
func (f *Front) optionsResponse(req *wire.Request, c *conn) *wire.Response {
	if r := f.optionsRefusal(req, c); r != nil {
		return r.Response(req)
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	if f.cfg.CanPublish {
		res.Header.Add("Public", proxy.RTSPMethods+", ANNOUNCE, RECORD")
	} else {
		res.Header.Add("Public", proxy.RTSPMethods)
	}
	return res
}

// writeResponse writes one of the front's own RTSP responses. It clears the deadline afterward, which would otherwise
// fail the handler's later writes.
func (f *Front) writeResponse(c net.Conn, res *wire.Response) error {
	res.Header.Add("Server", "Weir")
	if err := c.SetWriteDeadline(time.Now().Add(f.cfg.RequestTimeout)); err != nil {
		return err
	}
	if _, err := c.Write(res.Append(nil)); err != nil {
		return err
	}
	return c.SetWriteDeadline(time.Time{})
}

// An rtspConn is an RTSP client connection whose reads begin with the first request, which the front has already
// parsed. A Read fails after the idle timeout without traffic in either direction. RTSP has no connection timeout of
// its own, so a dead player would otherwise stay forever.
type rtspConn struct {
	net.Conn    // the socket, or TLS over it
	socket      *conn
	idleTimeout time.Duration
	replay      []byte // returned first by Read; owned by the reading goroutine
	isReleased  atomic.Bool
	nextFirst   *wire.Request // see Replay

	mu           sync.Mutex // also held while the socket's deadline is set, to keep them in order
	readDeadline time.Time  // set by the handler; zero for none
}

// Replay implements proxy.Replayer.
func (c *rtspConn) Replay(first *wire.Request) {
	c.nextFirst = first
	c.isReleased.Store(true)
}

// forHandler returns c as the connection of v.
func (c *rtspConn) forHandler(first *wire.Request, v *proxy.Viewer) *proxy.RTSPConn {
	rc := proxy.NewRTSPConn(c, first, v, c.socket.TCP(), c.socket.Sent)
	rc.Replayer = c
	return rc
}

// Close implements [net.Conn].
func (c *rtspConn) Close() error {
	if c.isReleased.Load() {
		return nil
	}
	return c.Conn.Close()
}

// Read implements [net.Conn]. It is not safe for concurrent use.
func (c *rtspConn) Read(b []byte) (int, error) {
	if len(c.replay) > 0 {
		n := copy(b, c.replay)
		if c.replay = c.replay[n:]; len(c.replay) == 0 {
			c.replay = nil
		}
		return n, nil
	}
	for {
		moved := c.socket.transferred.Load()
		c.mu.Lock()
		err := c.applyDeadline()
		c.mu.Unlock()
		if err != nil {
			return 0, err
		}
		n, err := c.Conn.Read(b)
		over := errors.Is(err, os.ErrDeadlineExceeded)
		if n > 0 || !over || c.socket.transferred.Load() == moved || c.isPastDeadline() {
			return n, err
		}
	}
}

// applyDeadline sets the socket's read deadline to the idle deadline or the handler's deadline, whichever is earlier.
// c.mu must be held.
func (c *rtspConn) applyDeadline() error {
	d := time.Now().Add(c.idleTimeout)
	if !c.readDeadline.IsZero() && c.readDeadline.Before(d) {
		d = c.readDeadline
	}
	return c.Conn.SetReadDeadline(d)
}

func (c *rtspConn) isPastDeadline() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.readDeadline.IsZero() && !time.Now().Before(c.readDeadline)
}

// SetReadDeadline implements [net.Conn]. The idle timeout still applies.
func (c *rtspConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readDeadline = t
	return c.applyDeadline()
}

// SetDeadline implements net.Conn.
func (c *rtspConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}
