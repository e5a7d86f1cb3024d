package front

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/wire"
)

// acceptRTSP serves each connection of a listener, if it is on, on a goroutine of
// its own.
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

// serveRTSP serves a connection that has been added; tunnel makes the stream that it carries if that came by HTTP.
// Viewers stay for hours, and what stands on the stack meanwhile is multiplied by them: so it is little.
func (f *Front) serveRTSP(ctx context.Context, cancel context.CancelFunc, c *conn, tunnel func() net.Conn) {
	defer proxy.Recover(f.log, proxy.ScopeRTSP, nil)
	defer f.closeRTSP(c, cancel)
	if rc := f.admitRTSP(ctx, c, tunnel); rc != nil {
		f.cfg.Handler.ServeRTSP(proxy.WithStopper(ctx, &activeRequest{cancel: cancel}), rc)
	}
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

// maxAsked is how many requests of a connection may be refused before it is closed:
// players try a handful of credentials, and not for ever.
const maxRefusals = 8

// meet reads requests until the gate lets a viewer in; nil if it does not.
func (f *Front) admitRTSP(ctx context.Context, c *conn, tunnel func() net.Conn) *proxy.RTSPConn {
	deadline := time.Now().Add(f.cfg.FirstByte)
	var stream net.Conn
	if tunnel != nil {
		stream = tunnel()
	} else {
		stream, _ = c.handshake(ctx, deadline)
	}
	if stream == nil {
		return nil
	}
	rc := &rtspConn{Conn: stream, socket: c, idleTimeout: f.cfg.Idle}
	for range maxRefusals {
		first, err := f.readFirst(ctx, rc, deadline)
		if h := (*tunnelLeg)(nil); errors.As(err, &h) && c.tunnel == nil {
			if stream = f.joinTunnel(c, stream, h); stream == nil {
				return nil
			}
			rc.Conn, deadline = stream, time.Now().Add(f.cfg.FirstByte)
			continue
		}
		if err != nil {
			return nil
		}
		v, err := f.checkRTSP(ctx, c, first)
		if err == nil {
			return proxy.NewRTSPConn(rc, first, v, c.TCP(), c.Sent)
		}
		refusal := proxy.Refused(err)
		if f.writeResponse(rc, refusal.Response(first)) != nil || !isRetryable(refusal.Reason) {
			return nil
		}
		rc.skip(len(first.Raw))
		deadline = time.Time{} // from now on it is Idle that counts
	}
	return nil
}

// worthAsking reports whether the same viewer may be let in on the same
// connection later: with credentials, or when there is room.
func isRetryable(r proxy.Reason) bool {
	switch r {
	case proxy.Unauthorized, proxy.Full, proxy.TooMany, proxy.TooFast, proxy.NoBandwidth, proxy.Overloaded, proxy.AuthUnavailable:
		return true
	}
	return false
}

// readFirst is firstRequest, ended by ctx too; what is malformed it answers.
func (f *Front) readFirst(ctx context.Context, c *rtspConn, deadline time.Time) (*wire.Request, error) {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	first, err := f.firstRequest(c, deadline)
	if !stop() {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, wire.ErrMalformed) {
		f.log.Debug("bad first request", zap.Stringer("viewer", c.RemoteAddr()), zap.String("error", withoutQuotedInput(err)))
		f.cfg.Gate.Offend(addrPort(c.RemoteAddr()).Addr(), proxy.BadRequest)
		code, phrase := wire.Code(err)
		f.writeResponse(c, &wire.Response{Code: code, Phrase: phrase}) //nolint:errcheck // it is closed anyway
	}
	return first, err
}

// unquoted is an error without what it quotes: nothing says where in a malformed
// request there are credentials.
func withoutQuotedInput(err error) string {
	text, _, _ := strings.Cut(err.Error(), `"`)
	return strings.TrimSpace(text)
}

// checkRTSP says who sent a request and for what, once the gate has been asked.
func (f *Front) checkRTSP(ctx context.Context, c *conn, req *wire.Request) (*proxy.Viewer, error) {
	remote := addrPort(c.RemoteAddr())
	viewer := proxy.Viewer{Addr: remote, Protocol: "rtsp", Secure: c.l.tls != nil}
	viewer.Certificate = c.certName
	v, err := viewer.ForRequest(req)
	if err != nil {
		if u, parseErr := req.Target(); parseErr != nil || !isLegacyEncoding(u.Path) {
			f.cfg.Gate.Offend(remote.Addr(), proxy.BadRequest)
		}
		return nil, err
	}
	if v.Peer, err = f.isPeer(req.Header.Get(peerHeader), v.Path); err != nil {
		return nil, err
	}
	return v, f.cfg.Gate.Check(ctx, v)
}

// markField is where an edge says that it is one.
const peerHeader = "Weir-Peer"

// isPeer reports whether a request with that mark comes from an edge of the cluster. One
// whose mark is not good is refused: taken for a viewer, two edges could come to be fed by
// each other.
func (f *Front) isPeer(token, path string) (bool, error) {
	if token == "" || f.cfg.Peer == nil {
		return false, nil
	}
	if f.cfg.Peer(token, path) {
		return true, nil
	}
	now := time.Now().Unix()
	if last := f.lastTokenWarning.Load(); now-last >= 60 && f.lastTokenWarning.CompareAndSwap(last, now) {
		f.log.Warn("a request claims to be from an edge, and its mark is not good: other keys, or clocks that are apart?")
	}
	return false, &proxy.Refusal{Reason: proxy.PeerChain}
}

// buffers are lent for first requests.
var readerPool = sync.Pool{New: func() any { return bufio.NewReaderSize(nil, 4096) }}

// firstRequest answers OPTIONS until another request comes; that one and all
// behind it will be read from c again. The first of all has to come in time.
func (f *Front) firstRequest(c *rtspConn, deadline time.Time) (*wire.Request, error) {
	br := readerPool.Get().(*bufio.Reader)
	br.Reset(c)
	defer func() { br.Reset(nil); readerPool.Put(br) }()
	r := wire.NewReader(br)
	c.SetReadDeadline(deadline) //nolint:errcheck // the read says it
	if h := peekTunnelLeg(br); h != nil {
		return nil, h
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
		if err := f.writeResponse(c, f.optionsResponse(req)); err != nil {
			return nil, err
		}
		switch {
		case !f.handedOver.Load():
			deadline = time.Time{} // from now on it is Idle that counts
		case deadline.IsZero(): // this process lives as long as the connection, and whoever only asks may ask the new one
			deadline = time.Now().Add(f.cfg.FirstByte)
		}
		c.SetReadDeadline(deadline) //nolint:errcheck // the next read says it
	}
}

// options tells load balancers whether to send viewers here. After the notice
// nobody is accepted any more: until then it is not worth asking again.
func (f *Front) optionsResponse(req *wire.Request) *wire.Response {
	if f.draining.Load() && !f.handedOver.Load() { // whoever came before the new process did is served
		return (&proxy.Refusal{Reason: proxy.Draining, RetryAfter: f.cfg.DrainNotice}).Response(req)
	}
	if r := f.notReady(); r != nil {
		return r.Response(req)
	}
	res := &wire.Response{Code: 200, Phrase: "OK"}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	res.Header.Add("Public", proxy.RTSPMethods)
	return res
}

// answer writes an answer of the front's own. No deadline is left behind: the
// connection may be handed on, and its writes be cut long after.
func (f *Front) writeResponse(c net.Conn, res *wire.Response) error {
	res.Header.Add("Server", "Weir")
	if err := c.SetWriteDeadline(time.Now().Add(f.cfg.FirstByte)); err != nil {
		return err
	}
	if _, err := c.Write(res.Append(nil)); err != nil {
		return err
	}
	return c.SetWriteDeadline(time.Time{})
}

// An rtspConn is a connection that reads its first request again, and fails a Read
// when nothing has moved in either direction for the idle time: RTSP has no
// limit of its own, and a paused or dead player would stay for ever.
type rtspConn struct {
	net.Conn    // the socket, or TLS over it: nothing may be written past that
	socket      *conn
	idleTimeout time.Duration
	replay      []byte // to be read before the rest; used by the reading goroutine

	mu           sync.Mutex // also held while the socket's deadline is set: the last to come must know best
	readDeadline time.Time  // the caller's read deadline; zero for none
}

// Read is for one goroutine at a time.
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

// arm needs mu.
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

// skip takes n bytes out of what is to be read again.
func (c *rtspConn) skip(n int) { c.replay = c.replay[n:] }

// SetReadDeadline sets a limit besides the idle one.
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
