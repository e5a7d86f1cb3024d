package rtsp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
	"weir/splitter/internal/media/flow"
)

// smallBufferPair returns a TCP connection with small buffers and an Ethernet MSS, like one over a real network.
func smallBufferPair(t testing.TB) (client, server *net.TCPConn) {
	t.Helper()
	set := func(level, opt, value int) func(string, string, syscall.RawConn) error {
		return func(_, _ string, c syscall.RawConn) (err error) {
			cerr := c.Control(func(fd uintptr) {
				err = errors.Join(syscall.SetsockoptInt(int(fd), level, opt, value),
					syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1448))
			})
			return errors.Join(err, cerr)
		}
	}
	l, err := (&net.ListenConfig{Control: set(syscall.SOL_SOCKET, syscall.SO_SNDBUF, 8<<10)}).Listen(t.Context(),
		"tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	d := net.Dialer{Control: set(syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10)}
	cc, err := d.DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cc.Close() })
	sc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sc.Close() })
	return cc.(*net.TCPConn), sc.(*net.TCPConn)
}

// A tcpFixture is a feed with one interleaved session, assembled without RTSP requests.
type tcpFixture struct {
	*connWriter
	t       *testing.T
	cam     *proxytest.Camera
	feed    *liveStream
	at      time.Time // the camera's time; in the future, so that the GOP cache never expires
	session *liveSession
	ticket  *proxytest.Ticket

	waits   atomic.Int64 // calls of waitPump, which waits for a full socket
	counted atomic.Int64 // bytes that the conn has counted as sent

	client     net.Conn
	wire       *wire.Reader
	read       atomic.Int64     // bytes read by the client
	want       flow.Reader      // positioned at the next packet that the client should get
	mediaBytes int              // bytes of interleaved frames read
	startPoint *flow.StartPoint // of the last PLAY
}

// connOptions configures the connection of a tcpFixture.
type connOptions struct {
	lag      time.Duration
	blocking bool  // no non-blocking writes, as under TLS
	channels []int // by track, or -1 to omit it; nil means the ring's channels
}

// connVariants covers every write path of a connection.
var connVariants = map[string]connOptions{
	"raw":           {},
	"waiting":       {blocking: true},
	"mapped":        {channels: []int{8, 4}},
	"one track":     {channels: []int{2, -1}},
	"mapped, waits": {blocking: true, channels: []int{6, 0}},
}

func forEachConn(t *testing.T, test func(t *testing.T, l connOptions)) {
	for name, l := range connVariants {
		t.Run(name, func(t *testing.T) { t.Parallel(); test(t, l) })
	}
}

func newTCPFixture(t *testing.T, l connOptions) *tcpFixture {
	t.Helper()
	s := startTestServer(t, testOptions{Lag: l.lag})
	r := &tcpFixture{t: t, at: time.Now().Add(10 * proxytest.Timeout)}
	r.feed, r.cam = openCameraFeed(t, s, r.at)
	client, server := smallBufferPair(t)
	v := &proxy.Viewer{Path: "/cam", Protocol: "rtsp"}
	tcp := server
	if l.blocking {
		tcp = nil
	}
	rc := proxy.NewRTSPConn(countedConn{server, &r.counted}, &wire.Request{}, v, tcp, func(n int) {
		r.counted.Add(int64(n))
	})
	r.connWriter = newConnWriter(s, rc)
	r.connWriter.waitFunc = func(fd uintptr) bool { r.waits.Add(1); return r.connWriter.waitPump(fd) }
	t.Cleanup(func() { r.connWriter.Close(); r.connWriter.work.Wait() })
	r.client = client
	r.wire = wire.NewReader(bufio.NewReaderSize(io.TeeReader(client, byteCounter{&r.read}), 4096))
	ticket, _ := s.cfg.Gate.Admit(t.Context(), v)
	r.ticket = ticket.(*proxytest.Ticket)
	r.session = newLiveSession(r.feed, r.connWriter, nil, ticket)
	proxytest.Must(t, r.feed.Subscribe(r.session))
	t.Cleanup(func() { r.feed.Unsubscribe(r.session) })
	if l.channels == nil {
		l.channels = []int{0, 2}
	}
	for i, ch := range l.channels {
		if ch >= 0 {
			r.session.setUp(i, ch)
		}
	}
	return r
}

// play starts the session, and reads the PLAY response.
func (r *tcpFixture) play() {
	r.t.Helper()
	r.startPoint = r.feed.Flow.FindStart(r.session.conn.s.cfg.Start, r.at)
	r.want = r.feed.Flow.NewReader()
	r.want.Start(r.startPoint)
	r.startPlay([]byte("RTSP/1.0 200 OK\r\nCSeq: 0\r\n\r\n"), r.session, r.startPoint)
	if m := r.nextMessage(); !bytes.HasPrefix(m.(*wire.Response).Raw, []byte("RTSP/1.0 200")) {
		r.t.Fatalf("the response to PLAY is %v", m)
	}
}

// respond writes a response with CSeq n.
func (r *tcpFixture) respond(n int) {
	r.t.Helper()
	if _, err := fmt.Fprintf(r.connWriter, "RTSP/1.0 200 OK\r\nCSeq: %d\r\n\r\n", n); err != nil {
		r.t.Errorf("response %d: %v", n, err)
	}
}

// nextMessage returns the next response or frame that the client reads.
func (r *tcpFixture) nextMessage() any {
	r.t.Helper()
	r.client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
	m, err := r.wire.Next()
	if err != nil {
		r.t.Fatalf("read from the viewer's socket: %v", err)
	}
	return m
}

// match checks that f is a complete packet of the ring on the session's channel, and returns how many packets were
// skipped before it.
func (r *tcpFixture) match(f *wire.Frame) (skipped int) {
	r.t.Helper()
	r.mediaBytes += 4 + len(f.Payload)
	for {
		pkt, ch := []byte(nil), uint8(0)
		if r.want.Ready() {
			pkt, ch, _ = r.want.Next()
		}
		if pkt == nil {
			r.t.Fatalf("a frame of %d bytes on channel %d is not in the ring", len(f.Payload), f.Channel)
		}
		out := r.session.channels[ch/2]
		if out < 0 {
			continue
		}
		if byte(out)+ch%2 == f.Channel && bytes.Equal(pkt, f.Payload) {
			return skipped
		}
		skipped++
	}
}

// readFrames reads n consecutive frames, and returns the CSeqs of the responses between them.
func (r *tcpFixture) readFrames(n int) (responses []string) {
	r.t.Helper()
	for n > 0 {
		switch m := r.nextMessage().(type) {
		case *wire.Response:
			responses = append(responses, m.Header.Get("CSeq"))
		case *wire.Frame:
			if n--; r.match(m) > 0 {
				r.t.Fatalf("a gap %d frames before the end", n)
			}
		}
	}
	return responses
}

// waitIdle waits until the connection has written everything.
func (r *tcpFixture) waitIdle() {
	r.t.Helper()
	proxytest.WaitFor(r.t, "the viewer has caught up and the writer is idle", func() bool {
		r.connWriter.mu.Lock()
		defer r.connWriter.mu.Unlock()
		return !r.busy && !r.hasData()
	})
}

// fillSocket publishes frames, and waits until the connection is blocked on a full socket or has timed out.
func (r *tcpFixture) fillSocket() {
	r.t.Helper()
	for range 40 {
		r.cam.SendFrame(false, 8, r.at)
	}
	proxytest.WaitFor(r.t, "the socket is full", func() bool {
		r.connWriter.mu.Lock()
		defer r.connWriter.mu.Unlock()
		return r.busy || r.err != nil
	})
}

// A byteCounter counts the bytes written to it.
type byteCounter struct{ n *atomic.Int64 }

func (c byteCounter) Write(b []byte) (int, error) {
	c.n.Add(int64(len(b)))
	return len(b), nil
}

// A countedConn counts the bytes written, like a connection of the front.
type countedConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.n.Add(int64(n))
	return n, err
}
