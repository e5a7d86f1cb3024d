package edge

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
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

// Live streams that the old process pulls go on from there to the new one, over RTSP on loopback, so that no camera is
// asked twice. The new process first names a secret and a path in a line, and is told in a byte whether there is such a
// stream: if not, it asks for it elsewhere at once.

// A loan says where the old process lends its streams.
type handoffEndpoint struct{ Addr, Secret string }

const (
	replyAvailable   = '+'
	replyUnavailable = '-'
	// loanPatience is for how long the new process waits for the old one's first word, as for another edge's. If
	// that hangs, there is time left to ask an origin.
	handoffDialTimeout = 3 * time.Second
	// lendPatience is for how long the old one waits for a request. It holds up nobody.
	handoffRequestTimeout = 10 * time.Second
	maxHandoffLine        = 8 << 10 // bytes
)

// A feeder is a mode that has live streams.
type liveMode interface {
	proxy.Handler
	// Feeds reports whether a stream of that path is pulled from an origin now.
	Feeds(path string) bool
}

// A lender is the old process' side.
type handoffServer struct {
	handoffEndpoint
	net.Listener
	mode liveMode
	log  *zap.Logger
}

// newLender returns nil where nothing can be lent.
func (n *Node) newHandoffServer() *handoffServer {
	for _, p := range n.Parts {
		f, ok := p.Part.(liveMode)
		if !ok {
			continue
		}
		if l, err := net.Listen("tcp", "127.0.0.1:0"); err == nil {
			return &handoffServer{handoffEndpoint{l.Addr().String(), rand.Text()}, l, f, n.log}
		}
	}
	return nil
}

// serve ends when the listener is closed.
func (l *handoffServer) serve(ctx context.Context) {
	for {
		c, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // there may be too many open files
			time.Sleep(100 * time.Millisecond)
			continue
		}
		go l.serveConn(ctx, c.(*net.TCPConn))
	}
}

// lend serves one connection, which it closes.
func (l *handoffServer) serveConn(ctx context.Context, c *net.TCPConn) {
	defer proxy.Recover(l.log, proxy.ScopeRTSP, nil)
	defer c.Close()                                      //nolint:errcheck // nothing is left to be said
	c.SetDeadline(time.Now().Add(handoffRequestTimeout)) //nolint:errcheck // the read says it
	in := bufio.NewReaderSize(c, maxHandoffLine)
	line, err := in.ReadSlice('\n')
	secret, path, _ := strings.Cut(strings.TrimSuffix(string(line), "\n"), " ")
	if err != nil || subtle.ConstantTimeCompare([]byte(secret), []byte(l.Secret)) == 0 {
		return
	}
	if !l.mode.Feeds(path) {
		c.Write([]byte{replyUnavailable}) //nolint:errcheck // who asked finds out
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
	c.SetDeadline(time.Time{}) //nolint:errcheck // the read says it
	v, err := (&proxy.Viewer{Addr: c.RemoteAddr().(*net.TCPAddr).AddrPort(), Protocol: "rtsp", Peer: true, Path: path}).ForRequest(first)
	if err != nil {
		return
	}
	again := replayConn{c, io.MultiReader(strings.NewReader(string(first.Raw)), in)}
	l.mode.ServeRTSP(ctx, proxy.NewRTSPConn(again, first, v, c, nil))
}

// A lentConn reads what was read before, and then the rest.
type replayConn struct {
	*net.TCPConn
	in io.Reader
}

func (c replayConn) Read(b []byte) (int, error) { return c.in.Read(b) }

// A borrower is the new process' way to live streams: from the old one, and else as usual.
type handoffUpstream struct {
	proxy.Upstream
	handoffEndpoint
	isGone atomic.Bool // the old process has ended
}

var _ proxy.UpstreamWrapper = (*handoffUpstream)(nil)

// borrows returns an Upstream that asks the process before this one first, if there is one that lends.
func (n *Node) withHandoff(u proxy.Upstream) (proxy.Upstream, error) {
	var l upgradeState
	if err := n.inherited.DecodeNote(&l); err != nil || l.Streams == nil {
		return u, err
	}
	return &handoffUpstream{Upstream: u, handoffEndpoint: *l.Streams}, nil
}

// Unwrap implements proxy.Wrapper.
func (b *handoffUpstream) Unwrap() proxy.Upstream { return b.Upstream }

// oldProcess is what links to it are called.
const oldProcessOrigin = "the process before"

// DialRTSP implements proxy.Upstream.
func (b *handoffUpstream) DialRTSP(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
	if !w.Direct && w.Origin == "" && !slices.Contains(w.Avoid, oldProcessOrigin) && !b.isGone.Load() {
		if c := b.dialOldProcess(ctx, w.Path); c != nil {
			return &proxy.Link{Conn: c, URL: &url.URL{Scheme: "rtsp", Host: b.Addr, Path: w.Path}, Origin: oldProcessOrigin, Mark: "borrowed", Own: true, Fail: func(error) {}}, nil
		}
	}
	return b.Upstream.DialRTSP(ctx, w)
}

// borrow returns a connection over which the old process serves a path, nil if it does not.
func (b *handoffUpstream) dialOldProcess(ctx context.Context, path string) net.Conn {
	c, err := (&net.Dialer{Timeout: handoffDialTimeout}).DialContext(ctx, "tcp", b.Addr)
	if err != nil {
		b.isGone.Store(b.isGone.Load() || errors.Is(err, syscall.ECONNREFUSED))
		return nil
	}
	c.SetDeadline(time.Now().Add(handoffDialTimeout)) //nolint:errcheck // the read says it
	answer := []byte{replyUnavailable}
	if _, err = io.WriteString(c, b.Secret+" "+path+"\n"); err == nil {
		_, err = io.ReadFull(c, answer)
	}
	if err != nil || answer[0] != replyAvailable || c.SetDeadline(time.Time{}) != nil {
		c.Close() //nolint:errcheck // nothing was sent
		return nil
	}
	return c
}
