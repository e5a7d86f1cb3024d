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
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/wire"
)

// During an upgrade, the new process pulls live streams from the old one over RTSP on loopback, so that no camera gets
// a second connection. It first sends a line with a secret and a path. The old process replies with one byte that says
// whether it has the stream; if not, the new process goes to an origin at once.
//
// With segmentsPrefix and a stream's ID in place of the path, it gets the stream's HLS and DASH segments instead. The
// other requests are in handoff_requests.go.

// A streamHandoffEndpoint is where the old process serves its live streams to the new one.
type streamHandoffEndpoint struct{ Addr, Secret string }

const (
	segmentsPrefix   = "segments " // an older process takes it for an unknown path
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

// A streamHandoffServer serves the old process's live streams and state to newer processes.
type streamHandoffServer struct {
	streamHandoffEndpoint
	net.Listener
	mode     liveStreamProvider // nil if no mode has live streams
	handlers map[string]handoffHandler
	log      *zap.Logger
}

func (n *Node) newHandoffServer() (*streamHandoffServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for the new process: %w", err)
	}
	s := &streamHandoffServer{streamHandoffEndpoint{l.Addr().String(), rand.Text()}, l, nil, n.handoffHandlers(), n.log}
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
	if s.mode == nil || !s.mode.Feeds(path) {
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
	v, err := (&proxy.Viewer{Addr: c.RemoteAddr().(*net.TCPAddr).AddrPort(), Protocol: "rtsp", Peer: true,
		NewProcess: true, Path: path}).ForRequest(first)
	if err != nil {
		return
	}
	again := prefixedConn{c, io.MultiReader(strings.NewReader(string(first.Raw)), in)}
	s.mode.ServeRTSP(ctx, proxy.NewRTSPConn(again, first, v, c, nil))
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

// A streamHandoffUpstream dials the old process for a live stream first, and then the wrapped Upstream.
type streamHandoffUpstream struct {
	proxy.Upstream
	streamHandoffEndpoint
	isGone  atomic.Bool   // the old process has exited
	exiting chan struct{} // closed when it is about to

	// hasSameSource reports whether both processes have the same source at a path. If the source has been changed or
	// deleted, the old process has the wrong stream.
	hasSameSource func(path string) bool
}

var _ proxy.UpstreamWrapper = (*streamHandoffUpstream)(nil)

// withHandoff wraps u so that it pulls live streams from the old process of a binary upgrade first. It returns u
// unchanged if no old process offers streams.
func (n *Node) withHandoff(u proxy.Upstream) proxy.Upstream {
	if n.handed.Streams == nil {
		return u
	}
	if n.handed.HasPeers && n.Peers != nil {
		n.Peers.ExpectPeers()
	}
	handoff := &streamHandoffUpstream{
		Upstream: u, streamHandoffEndpoint: *n.handed.Streams, exiting: make(chan struct{}),
		hasSameSource: func(path string) bool { return n.reloader.hasInitialSource(path) }, // it is built later
	}
	go handoff.watchExit() // until either process exits
	return handoff
}

func (u *streamHandoffUpstream) watchExit() {
	defer close(u.exiting)
	if c := u.dialOldProcess(context.Background(), exitRequest); c != nil {
		defer c.Close()
		io.Copy(io.Discard, c) //nolint:errcheck // any end counts
	}
}

// mayHave reports whether it is worth asking the old process for the stream at path.
func (u *streamHandoffUpstream) mayHave(path string) bool {
	return !u.isGone.Load() && u.hasSameSource(path)
}

// Unwrap implements proxy.UpstreamWrapper.
func (u *streamHandoffUpstream) Unwrap() proxy.Upstream { return u.Upstream }

// oldProcessOrigin is the origin name shown for a stream that is pulled from the old process during a binary upgrade.
const oldProcessOrigin = "the process before"

// DialRTSP implements proxy.Upstream.
func (u *streamHandoffUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if w.Origin+w.Edge == "" && !slices.Contains(w.Avoid, oldProcessOrigin) && u.mayHave(w.Path) {
		if link := u.dialStream(ctx, w.Path); link != nil {
			return link, nil
		}
	}
	return u.Upstream.DialRTSP(ctx, w)
}

// OldProcessFeeds reports whether DialRTSP would connect to the old process for path.
func (u *streamHandoffUpstream) OldProcessFeeds(ctx context.Context, path string) bool {
	if !u.mayHave(path) {
		return false
	}
	c := u.dialOldProcess(ctx, path)
	return c != nil && c.Close() == nil
}

// ReadOldProcess returns the HLS and DASH segments that the old process has of a stream, or nil. Reads fail when ctx is
// done.
func (u *streamHandoffUpstream) ReadOldProcess(ctx context.Context, id string) io.ReadCloser {
	if u.isGone.Load() {
		return nil
	}
	c := u.dialOldProcess(ctx, segmentsPrefix+id)
	if c != nil {
		context.AfterFunc(ctx, func() { c.Close() })
	}
	return c
}

// dialStream returns a link to the old process if that has the stream at path, and otherwise nil.
func (u *streamHandoffUpstream) dialStream(ctx context.Context, path string) *proxy.Link {
	c := u.dialOldProcess(ctx, path)
	if c == nil {
		return nil
	}
	return &proxy.Link{
		Conn: c, URL: &url.URL{Scheme: "rtsp", Host: u.Addr, Path: path}, Origin: oldProcessOrigin,
		Mark: "borrowed", Own: true, Leave: u.exiting, Fail: func(error) {},
	}
}

// dialOldProcess returns a connection on which the old process serves path, or nil.
func (u *streamHandoffUpstream) dialOldProcess(ctx context.Context, path string) net.Conn {
	c, err := (&net.Dialer{Timeout: handoffDialTimeout}).DialContext(ctx, "tcp", u.Addr)
	if err != nil {
		u.isGone.Store(u.isGone.Load() || errors.Is(err, syscall.ECONNREFUSED))
		return nil
	}
	c.SetDeadline(time.Now().Add(handoffDialTimeout)) //nolint:errcheck // the next read or write fails too
	answer := []byte{replyUnavailable}
	if _, err = io.WriteString(c, u.Secret+" "+path+"\n"); err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err != nil || answer[0] != replyAvailable || c.SetDeadline(time.Time{}) != nil {
		c.Close() //nolint:errcheck // the connection is unusable
		return nil
	}
	return c
}
