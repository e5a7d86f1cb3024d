package h2

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"weir/proxy/proxytest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

var zeros = make([]byte, 4<<20)

var readyResponse = Response{
	Header: []byte("HTTP/1.1 206 Partial Content\r\nETag: \"a:b\"\r\nKeep-Alive: 1\r\nContent-Length: 100002\r\n\r\n"),
	Body:   [][]byte{[]byte("a"), nil, zeros[:100000], []byte("z")},
}

// A site is the handler of the tests.
type site struct {
	running atomic.Int64  // handlers that have begun to wait
	unstick chan struct{} // closed to end the handlers of /stuck
	ended   chan error    // gets the write error of /endless, if there is room
}

func newSite() *site { return &site{unstick: make(chan struct{}), ended: make(chan error, 1)} }

func (s *site) wait(done <-chan struct{}) {
	s.running.Add(1)
	defer s.running.Add(-1)
	<-done
}

func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch name := strings.TrimPrefix(r.URL.Path, "/"); name {
	case "stuck":
		s.wait(s.unstick)
	case "ignore":
		r.Body.Close()
		fallthrough
	case "wait":
		s.wait(r.Context().Done())
		panic(http.ErrAbortHandler)
	case "abort":
		w.Write(zeros[:10])
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	case "count":
		n, err := io.Copy(io.Discard, r.Body)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, n, r.Trailer)
	case "endless":
		var err error
		for err == nil {
			_, err = w.Write(zeros)
		}
		select {
		case s.ended <- err:
		default:
		}
	default: // a number of bytes
		n, _ := strconv.ParseUint(name, 10, 21)
		w.Header().Set("Content-Length", fmt.Sprint(n))
		w.Write(zeros[:n])
	}
}

// A testServer is a Server for one test.
type testServer struct {
	Server
	*site
	t       testing.TB
	handler http.Handler
	serving sync.WaitGroup
	panics  atomic.Int64
}

// startServer serves a site, unless handler is given.
func startServer(t testing.TB, handler http.HandlerFunc) *testServer {
	s := &testServer{site: newSite(), t: t, handler: handler}
	if handler == nil {
		s.handler = s.site
	}
	t.Cleanup(func() {
		now, cancel := context.WithCancel(context.Background())
		cancel()
		s.Shutdown(now)
		close(s.unstick)
		s.serving.Wait()
		s.Wait()
		if s.panics.Load() != 0 {
			t.Errorf("%d handlers have panicked", s.panics.Load())
		}
	})
	return s
}

func (s *testServer) ServeStream(stream *Stream) {
	if stream.Request.Target == "/ready" {
		stream.Respond(readyResponse)
	} else {
		stream.ServeHTTP(s.handler.ServeHTTP)
	}
}

func (s *testServer) ReportPanic(any) { s.panics.Add(1) }

// A testSocket is a Socket, and also the connection that TLS writes to.
type testSocket struct {
	net.Conn
	isSecure bool // also a pipe must accept the close_notify alert, for which nothing waits
}

func (testSocket) IsDelivered() bool { return true }

func (s testSocket) TryWrite(b []byte) int {
	if _, isTCP := s.Conn.(*net.TCPConn); !isTCP && !s.isSecure {
		return 0
	}
	s.SetWriteDeadline(time.Now().Add(time.Millisecond))
	defer s.SetWriteDeadline(time.Time{})
	n, _ := s.Write(b)
	return n
}

// A queuedConn writes to its queue, once it has one.
type queuedConn struct {
	net.Conn
	queue *SendQueue
}

func (c *queuedConn) Write(b []byte) (int, error) {
	if c.queue == nil {
		return c.Conn.Write(b)
	}
	return c.queue.Write(b)
}

// serve serves a connection, with TLS unless secure is nil. Timeouts that cfg lacks are an hour.
func (s *testServer) serve(socket net.Conn, secure *tls.Config, cfg Config) (result chan error) {
	cfg.HeaderTimeout = cmp.Or(cfg.HeaderTimeout, time.Hour)
	cfg.IdleTimeout = cmp.Or(cfg.IdleTimeout, time.Hour)
	cfg.WriteTimeout = cmp.Or(cfg.WriteTimeout, time.Hour)
	result = make(chan error, 1)
	s.serving.Go(func() {
		below := &queuedConn{Conn: socket}
		cfg.Conn, cfg.Handler, cfg.Queue = below, s, NewSendQueue(testSocket{socket, secure != nil})
		if secure != nil {
			c := tls.Server(below, secure)
			_ = c.Handshake() // the first read reports it
			state := c.ConnectionState()
			cfg.Conn, cfg.TLS = c, &state
		}
		below.queue = cfg.Queue
		result <- s.Serve(context.Background(), cfg)
	})
	return result
}

// dialTLS returns a connection over loopback, and the future result of Serve.
func (s *testServer) dialTLS(cfg Config, clientTLS *tls.Config) (*tls.Conn, chan error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(s.t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	proxytest.Must(s.t, err)
	s.t.Cleanup(func() { near.Close() })
	far, err := l.Accept()
	proxytest.Must(s.t, err)
	serverTLS := &tls.Config{Certificates: []tls.Certificate{proxytest.Certificate(s.t)}, NextProtos: []string{"h2"}}
	result := s.serve(far, serverTLS, cfg)
	clientTLS.InsecureSkipVerify, clientTLS.NextProtos = true, []string{"h2"}
	c := tls.Client(near, clientTLS)
	proxytest.Must(s.t, c.Handshake())
	return c, result
}

// goClient returns net/http's client with one connection over loopback.
func (s *testServer) goClient() *http.Client {
	c, _ := s.dialTLS(Config{}, &tls.Config{})
	var hasDialed atomic.Bool
	return &http.Client{Timeout: proxytest.Timeout, Transport: &http.Transport{
		ForceAttemptHTTP2: true, MaxConnsPerHost: 1, ExpectContinueTimeout: time.Hour,
		DialTLSContext: func(context.Context, string, string) (net.Conn, error) {
			if hasDialed.Swap(true) {
				return nil, net.ErrClosed
			}
			return c, nil
		},
	}}
}

// dial returns a client over loopback that has sent nothing.
func (s *testServer) dial(cfg Config) *client {
	conn, result := s.dialTLS(cfg, &tls.Config{})
	return newClient(s.t, conn, result)
}

// pipe returns a client for a synctest bubble. It reads, and has sent nothing.
func (s *testServer) pipe(cfg Config) *client {
	near, far := net.Pipe()
	return newClient(s.t, near, s.serve(far, nil, cfg)).read()
}

// A reply is what a client has received on one stream.
type reply struct {
	status  string
	size    int
	isEnded bool
	isReset bool
	code    http2.ErrCode
}

// A transcript is what a client has received.
type transcript struct {
	replies  map[uint32]reply
	data     []uint32 // the stream of each DATA frame
	goAways  []goAway
	pings    [][8]byte // those that the server has sent
	pongs    int
	isClosed bool
}

type goAway struct {
	lastID uint32
	code   http2.ErrCode
}

// A client sends any frames. It ignores write errors, since the tests check how the server has ended.
type client struct {
	*http2.Framer
	t      testing.TB
	conn   net.Conn
	result chan error // of Serve
	nextID uint32

	changed chan struct{}
	mu      sync.Mutex
	got     transcript
}

func newClient(t testing.TB, conn net.Conn, result chan error) *client {
	c := &client{Framer: http2.NewFramer(conn, nil), t: t, conn: conn, result: result, nextID: 1}
	c.AllowIllegalWrites = true
	c.changed, c.got.replies = make(chan struct{}, 1), map[uint32]reply{}
	t.Cleanup(func() { conn.Close() })
	return c
}

// greet sends the preface, with a window for each stream and the largest one for the connection.
func (c *client) greet(window uint32) *client {
	io.WriteString(c.conn, http2.ClientPreface)
	c.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	c.WriteWindowUpdate(0, maxWindow-defaultWindow)
	return c
}

// read starts to read frames into the transcript.
func (c *client) read() *client {
	framer := http2.NewFramer(nil, c.conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableSize, nil)
	framer.SetMaxReadFrameSize(maxFrameSize)
	go func() {
		for err := error(nil); err == nil; {
			var frame http2.Frame
			frame, err = framer.ReadFrame()
			c.mu.Lock()
			if err == nil {
				c.got.add(frame)
			}
			c.got.isClosed = err != nil
			c.mu.Unlock()
			select {
			case c.changed <- struct{}{}:
			default:
			}
		}
	}()
	return c
}

func (t *transcript) add(frame http2.Frame) {
	id := frame.Header().StreamID
	r := t.replies[id]
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		r.status, r.isEnded = cmp.Or(f.PseudoValue("status"), r.status), f.StreamEnded()
	case *http2.DataFrame:
		r.size, r.isEnded = r.size+len(f.Data()), f.StreamEnded()
		t.data = append(t.data, id)
	case *http2.RSTStreamFrame:
		if !r.isReset {
			r.isReset, r.code = true, f.ErrCode
		}
	case *http2.GoAwayFrame:
		t.goAways = append(t.goAways, goAway{f.LastStreamID, f.ErrCode})
	case *http2.PingFrame:
		if f.IsAck() {
			t.pongs++
		} else {
			t.pings = append(t.pings, f.Data)
		}
	}
	t.replies[id] = r
}

// inspect calls f with the transcript so far.
func (c *client) inspect(f func(*transcript) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return f(&c.got)
}

func (c *client) hasGoAway() bool {
	return c.inspect(func(t *transcript) bool { return len(t.goAways) > 0 })
}

// await waits until the transcript meets a condition.
func (c *client) await(what string, cond func(*transcript) bool) {
	c.t.Helper()
	limit := time.After(proxytest.Timeout)
	for isClosed := false; !c.inspect(func(t *transcript) bool { isClosed = t.isClosed; return cond(t) }); {
		if isClosed {
			c.t.Fatalf("closed before %s; GOAWAY %v", what, c.got.goAways)
		}
		select {
		case <-c.changed:
		case <-limit:
			c.t.Fatalf("timeout before %s", what)
		}
	}
}

// awaitReply waits until a stream has ended or is reset.
func (c *client) awaitReply(id uint32) (r reply) {
	c.t.Helper()
	c.await(fmt.Sprint("the end of stream ", id), func(t *transcript) bool {
		r = t.replies[id]
		return r.isEnded || r.isReset
	})
	return r
}

func (c *client) awaitHeader(id uint32) {
	c.t.Helper()
	c.await(fmt.Sprint("the header of stream ", id), func(t *transcript) bool { return t.replies[id].status != "" })
}

func (c *client) wantReset(id uint32, code http2.ErrCode) {
	c.t.Helper()
	if r := c.awaitReply(id); r.isEnded || r.code != code {
		c.t.Errorf("stream %d: %+v, want a reset with %v", id, r, code)
	}
}

func (c *client) wantBody(id uint32, size int) {
	c.t.Helper()
	if r := c.awaitReply(id); !r.isEnded || r.status != "200" || r.size != size {
		c.t.Errorf("stream %d: %+v, want %d bytes", id, r, size)
	}
}

// wantUsable checks that the connection serves another request.
func (c *client) wantUsable() {
	c.t.Helper()
	id := c.request("POST", "/count", false)
	c.WriteWindowUpdate(id, 100)
	c.WriteData(id, true, []byte("hello"))
	c.wantBody(id, len("5 map[]"))
}

// awaitResult returns the result of Serve.
func (c *client) awaitResult() error {
	c.t.Helper()
	select {
	case err := <-c.result:
		return err
	case <-time.After(proxytest.Timeout):
		c.t.Fatal("the connection has not ended")
		return nil
	}
}

// encode returns a header block. fields alternates names and values.
func encode(fields ...string) []byte {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for i := 0; i < len(fields); i += 2 {
		encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1], Sensitive: true})
	}
	return block.Bytes()
}

func requestFields(method, path string, more ...string) []string {
	return append([]string{":method", method, ":scheme", "https", ":authority", "edge", ":path", path}, more...)
}

func (c *client) headers(id uint32, isLast bool, block []byte) {
	n := min(len(block), maxFrameSize)
	c.WriteHeaders(http2.HeadersFrameParam{
		StreamID: id, BlockFragment: block[:n], EndStream: isLast, EndHeaders: n == len(block),
	})
	for block = block[n:]; len(block) > 0; block = block[n:] {
		n = min(len(block), maxFrameSize)
		c.WriteContinuation(id, n == len(block), block[:n])
	}
}

func (c *client) newID() uint32 {
	c.nextID += 2
	return c.nextID - 2
}

func (c *client) open(isLast bool, block []byte) (id uint32) {
	id = c.newID()
	c.headers(id, isLast, block)
	return id
}

func (c *client) request(method, path string, isLast bool, more ...string) (id uint32) {
	return c.open(isLast, encode(requestFields(method, path, more...)...))
}

func (c *client) get(path string) (id uint32) { return c.request("GET", path, true) }

// upload sends n bytes in full frames.
func (c *client) upload(id uint32, n int) {
	for ; n > 0; n -= maxFrameSize {
		c.WriteData(id, false, zeros[:min(n, maxFrameSize)])
	}
}
