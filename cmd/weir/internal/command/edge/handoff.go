package edge

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// During an upgrade, the new process pulls live streams from the old one over RTSP on loopback, so that no camera gets
// a second connection. It first sends a line with a secret and a path. The old process replies with one byte that says
// whether it has the stream; if not, the new process goes to an origin at once.
//
// With segmentsPrefix and a stream's ID in place of the path, it gets the stream's HLS and DASH segments instead. The
// other requests are in handoff_requests.go.

// A streamHandoffEndpoint is where the old process serves its live streams to the new one.
type streamHandoffEndpoint struct {
	Addr, Secret string
	CanYield     bool // always true, since 9a18b80e checks it
	AwaitsMoves  bool // see proxy.Link.AwaitsMove; false in releases that wait only for recorded streams and ladders
}

const (
	segmentsPrefix   = "segments " // an older process takes it for an unknown path
	openPrefix       = "open "     // from an older process; followed by "ADDRESS FAILED-ORIGIN PATH"
	exitRequest      = "exit"      // the old process closes the connection when its last viewer has left
	replyAvailable   = '+'
	replyUnavailable = '-'
	// handoffDialTimeout is how long the new process waits for the old process to reply. It equals the timeout for
	// dialing another edge, and is short enough to leave time to try an origin.
	handoffDialTimeout = 3 * time.Second
	// handoffRequestTimeout is how long the old process waits for the new process to send its request. It can be long,
	// because it delays no viewer.
	handoffRequestTimeout = 10 * time.Second
	maxHandoffLine        = 8 << 10 // bytes
)

// A liveStreamProvider is a mode that pulls live streams.
type liveStreamProvider interface {
	proxy.Handler
	// Feeds reports whether the stream at path is being pulled from an origin.
	Feeds(path string) bool
	// Segments returns a function that writes the segments of a stream, or nil.
	Segments(id string) func(io.Writer) error
}

// A streamHandoffServer serves live streams and state to the other processes of the node.
type streamHandoffServer struct {
	streamHandoffEndpoint
	net.Listener
	mode     liveStreamProvider // nil if no mode has live streams
	handlers map[string]handoffHandler
	older    olderProcesses
	log      *zap.Logger
}

func (n *Node) newHandoffServer() (*streamHandoffServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for the other processes of an upgrade: %w", err)
	}
	s := &streamHandoffServer{Listener: l, handlers: n.handoffHandlers(), older: n.older, log: n.log}
	s.streamHandoffEndpoint = streamHandoffEndpoint{
		Addr: l.Addr().String(), Secret: rand.Text(), CanYield: true, AwaitsMoves: true,
	}
	s.handlers[exitRequest] = func(io.Reader, io.Writer) error { <-n.drained; return nil }
	if n.splitter != nil {
		s.mode = n.splitter
	}
	return s, nil
}

// serve accepts connections until the listener is closed.
func (s *streamHandoffServer) serve(ctx context.Context) {
	for {
		c, err := s.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // probably out of file descriptors
			time.Sleep(100 * time.Millisecond)
			continue
		}
		go s.serveConn(ctx, c.(*net.TCPConn))
	}
}

// serveConn serves one connection and closes it.
func (s *streamHandoffServer) serveConn(ctx context.Context, c *net.TCPConn) {
	defer proxy.Recover(s.log, proxy.ScopeRTSP, nil)
	defer c.Close()                                      //nolint:errcheck // nothing is left to send
	c.SetDeadline(time.Now().Add(handoffRequestTimeout)) //nolint:errcheck // the next read or write fails too
	in := bufio.NewReaderSize(c, maxHandoffLine)
	line, err := in.ReadSlice('\n')
	secret, path, _ := strings.Cut(strings.TrimSuffix(string(line), "\n"), " ")
	if err != nil || subtle.ConstantTimeCompare([]byte(secret), []byte(s.Secret)) == 0 {
		return
	}
	if id, ok := strings.CutPrefix(path, segmentsPrefix); ok && s.serveSegments(c, id) {
		return
	}
	if handle := s.handlers[path]; handle != nil {
		c.SetDeadline(time.Now().Add(handoffResultTimeout)) //nolint:errcheck // the next read or write fails too
		c.Write([]byte{replyAvailable})                     //nolint:errcheck // a change applies without a client
		handle(in, c)                                       //nolint:errcheck // the client sees the failure
		return
	}
	v := &proxy.Viewer{Addr: c.RemoteAddr().(*net.TCPAddr).AddrPort(), Protocol: "rtsp", Peer: true}
	if s.mode == nil || !s.admit(ctx, v, path) {
		c.Write([]byte{replyUnavailable}) //nolint:errcheck // the client sees the failure
		return
	}
	if _, err := c.Write([]byte{replyAvailable}); err != nil {
		return
	}
	m, err := wire.NewReader(in).Next()
	first, ok := m.(*wire.Request)
	if err != nil || !ok {
		return
	}
	c.SetDeadline(time.Time{}) //nolint:errcheck // the next read or write fails too
	if v, err = v.ForRequest(first); err != nil {
		return
	}
	again := prefixedConn{c, io.MultiReader(strings.NewReader(string(first.Raw)), in)}
	s.mode.ServeRTSP(ctx, proxy.NewRTSPConn(again, first, v, c, nil))
}

// admit completes v from a request for a live stream, and reports whether this process can serve it.
func (s *streamHandoffServer) admit(ctx context.Context, v *proxy.Viewer, request string) bool {
	if rest, ok := strings.CutPrefix(request, openPrefix); ok {
		caller, rest, _ := strings.Cut(rest, " ")
		failed, path, _ := strings.Cut(rest, " ")
		failed, _ = url.QueryUnescape(failed)
		v.Path, v.OldProcess = path, true
		return s.older.reverse(ctx, caller, path, failed)
	}
	v.Path, v.NewProcess = request, true
	return !s.older.dropLost(ctx, v.Path) && s.mode.Feeds(v.Path)
}

// serveSegments writes the segments of a stream, and reports false if it has none.
func (s *streamHandoffServer) serveSegments(w io.Writer, id string) bool {
	if s.mode == nil {
		return false
	}
	write := s.mode.Segments(id)
	if write == nil {
		return false
	}
	_, err := w.Write([]byte{replyAvailable})
	if err == nil {
		err = write(w)
	}
	if err != nil {
		s.log.Warn("cannot pass segments to the new process", zap.Error(err))
	}
	return true
}

// A prefixedConn is a connection whose reads start with bytes that were already consumed.
type prefixedConn struct {
	*net.TCPConn
	in io.Reader
}

func (c prefixedConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// A handoffClient sends requests to another process of this node.
type handoffClient struct {
	streamHandoffEndpoint
	isGone atomic.Bool // the process has exited
}

// dialStream returns a link to the old process if that has the stream at path, and otherwise nil.
func (p *olderProcess) dialStream(ctx context.Context, path string) *proxy.Link {
	c := p.dial(ctx, path)
	if c == nil {
		return nil
	}
	return &proxy.Link{
		Conn: c, URL: &url.URL{Scheme: "rtsp", Host: p.Addr, Path: path}, Origin: p.origin,
		Mark: "borrowed", Own: true, Leave: p.exiting, AwaitsMove: p.AwaitsMoves, Fail: func(error) {},
	}
}

// dial returns a connection on which the process serves a request, or nil.
func (p *handoffClient) dial(ctx context.Context, request string) net.Conn {
	if p.isGone.Load() {
		return nil
	}
	c, err := (&net.Dialer{Timeout: handoffDialTimeout}).DialContext(ctx, "tcp", p.Addr)
	if err != nil {
		p.isGone.Store(p.isGone.Load() || errors.Is(err, syscall.ECONNREFUSED))
		return nil
	}
	c.SetDeadline(time.Now().Add(handoffDialTimeout)) //nolint:errcheck // the next read or write fails too
	answer := []byte{replyUnavailable}
	if _, err = io.WriteString(c, p.Secret+" "+request+"\n"); err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err != nil || answer[0] != replyAvailable || c.SetDeadline(time.Time{}) != nil {
		c.Close() //nolint:errcheck // the connection is unusable
		return nil
	}
	return c
}
