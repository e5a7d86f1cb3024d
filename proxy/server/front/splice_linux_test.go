//go:build !portable

package front

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/protocol/forward"
	"weir/proxy/proxytest"
	"weir/proxy/sys/tcp"
)

// A socketUpstream responds with a body that it receives from a socket, and counts the bytes that are spliced.
type socketUpstream struct {
	*net.TCPConn
	size    int
	spliced atomic.Int64
}

func newSocketUpstream(t *testing.T, body []byte) *socketUpstream {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	defer l.Close()
	edge, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(t, err)
	origin, err := l.Accept()
	proxytest.Must(t, err)
	t.Cleanup(func() { edge.Close() })
	go func() {
		defer origin.Close()
		origin.Write(body) //nolint:errcheck // the viewer notices
	}()
	return &socketUpstream{TCPConn: edge.(*net.TCPConn), size: len(body)}
}

func (u *socketUpstream) Fetch(*http.Request, proxy.FetchOptions) (*http.Response, error) {
	header := http.Header{"Content-Length": {strconv.Itoa(u.size)}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, ContentLength: int64(u.size), Body: u}, nil
}

func (u *socketUpstream) ReadToPipe(p *tcp.Pipe) (int, error) {
	raw, _ := u.SyscallConn() // Receive reports a closed socket
	n, err := p.Receive(raw, int64(u.size))
	u.spliced.Add(int64(n))
	return n, err
}

// A proxied body is spliced and counted without TLS, and copied with it.
func TestProxiedBodyIsSpliced(t *testing.T) {
	t.Parallel()
	enableTLS, clientTLS := tlsFixture(t)
	body := strings.Repeat("0123456789a", 100_000)
	for _, isTLS := range []bool{false, true} {
		up := newSocketUpstream(t, []byte(body))
		h := forward.New(forward.Options{Upstream: up, ID: "edge", Lag: proxytest.Timeout, Log: zap.NewNop()})
		d := startFront(t, fakeHandler{http: h.ServeHTTP}, enableTLS)
		dial, l := d.dialHTTP, d.http
		if isTLS {
			dial, l = tlsDialer(d.dialHTTPS, clientTLS), d.https
		}
		c := d.client(t, dial)
		c.send(get)
		res, err := http.ReadResponse(c.br, nil)
		proxytest.Must(t, err)
		if got, _ := io.ReadAll(res.Body); string(got) != body || up.spliced.Load() > 0 == isTLS {
			t.Errorf("TLS %v: read %d bytes, of which %d were spliced", isTLS, len(got), up.spliced.Load())
		}
		proxytest.WaitFor(t, "the body is counted", func() bool { return l.out.Load() > uint64(len(body)) })
	}
}

func TestSpliceToStalledClientTimesOut(t *testing.T) {
	t.Parallel()
	up := newSocketUpstream(t, bytes.Repeat([]byte{1}, 32<<20))
	h := forward.New(forward.Options{Upstream: up, ID: "edge", Lag: 50 * time.Millisecond, Log: zap.NewNop()})
	ended := make(chan struct{})
	d := startFront(t, fakeHandler{http: func(w http.ResponseWriter, r *http.Request) {
		defer close(ended)
		h.ServeHTTP(w, r)
	}})
	d.sendHTTP(t, get)
	if sleepUnless(proxytest.Timeout, ended) {
		t.Error("the handler still writes to a client that reads nothing")
	}
}
