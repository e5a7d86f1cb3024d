package rtsp

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A fakeStream is a Stream with a video and an audio track.
type fakeStream struct {
	path string
	sdp  *sdp.Session
}

func (f *fakeStream) Path() string                                     { return f.path }
func (f *fakeStream) Media() []sdp.Media                               { return f.sdp.Media }
func (f *fakeStream) Describe(*proxy.Viewer) (b []byte, h wire.Header) { return []byte("v=0\r\n"), h }
func (f *fakeStream) SSRC(track int) uint32                            { return uint32(track) }
func (f *fakeStream) Datagrams() bool                                  { return true }

func (*fakeStream) AddOptionsHeader(*proxy.Viewer, *wire.Header) {}
func (*fakeStream) Casts() bool                                  { return false }
func (*fakeStream) Cast(context.Context) (Stream, error)         { return nil, errors.ErrUnsupported }
func (*fakeStream) Group(int) (*MulticastGroup, error)           { return nil, errors.ErrUnsupported }

// A fakeBackend serves fakeStreams by path.
type fakeBackend struct {
	streams   map[string]*fakeStream
	described atomic.Int64 // calls of Describe
}

const twoTracks = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\nm=audio 0 RTP/AVP 0\r\n"

func newFakeBackend(t testing.TB, paths ...string) *fakeBackend {
	t.Helper()
	s, err := sdp.Parse([]byte(twoTracks))
	if err != nil {
		t.Fatal(err)
	}
	u := &fakeBackend{streams: map[string]*fakeStream{}}
	for _, p := range paths {
		u.streams[p] = &fakeStream{p, s}
	}
	return u
}

// Describe implements Backend.
func (u *fakeBackend) Describe(_ context.Context, _ *Conn, v *proxy.Viewer) (Stream, error) {
	u.described.Add(1)
	f := u.streams[v.Path]
	if f == nil {
		return nil, ErrOtherMode
	}
	return f, nil
}

// SetUp implements Backend.
func (u *fakeBackend) SetUp(_ context.Context, s *Session, _ Track) error {
	if s.Player == nil {
		s.Player = &fakePlayer{}
	}
	return nil
}

// A fakePlayer sends no media, and records the reason passed to End.
type fakePlayer struct {
	mu     sync.Mutex
	reason string
}

func (p *fakePlayer) Play(_ context.Context, c *Conn, _ *wire.Request, ok func(NPTRange, []TrackStart) []byte) error {
	res := ok(NPTRange{}, []TrackStart{{Known: true, Seq: 7, Timestamp: 9}, {}})
	c.Out.Write(res) //nolint:errcheck // the client's read reports it
	return nil
}
func (*fakePlayer) Seeks(*wire.Request) bool { return false }
func (*fakePlayer) Pause()                   {}
func (*fakePlayer) Heard([]byte) bool        { return true }
func (p *fakePlayer) End(reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reason += reason
}

// endReason returns the reason passed to End, or "" if End was not called.
func (p *fakePlayer) endReason() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reason
}

// A connWriter is a ResponseWriter that writes directly to a connection and counts interleaved frames.
type connWriter struct {
	net.Conn
	frames atomic.Int64
}

// Finish implements ResponseWriter.
func (*connWriter) Finish() {}

// Frame implements ResponseWriter.
func (o *connWriter) Frame(*wire.Frame) { o.frames.Add(1) }

// A testClient is a client connected to a Server that serves /cam.
type testClient struct {
	t       *testing.T
	server  *Server
	backend *fakeBackend
	gate    *proxytest.FakeAdmitter
	out     *connWriter
	client  net.Conn
	in      *wire.Reader
}

// newTestClient connects a client that has sent the request first. Its response is still unread.
func newTestClient(t *testing.T, log *zap.Logger, first string) *testClient {
	t.Helper()
	d := &testClient{t: t, server: New(), backend: newFakeBackend(t, "/cam"), gate: &proxytest.FakeAdmitter{}}
	d.server.User, d.server.Gate, d.server.Log = d.backend, d.gate, log
	d.server.Refused, d.server.Garbled = func(proxy.Reason) {}, func() {}
	client, rc := proxytest.RTSPConn(t, first)
	d.client, d.in, d.out = client, wire.NewReader(bufio.NewReader(client)), &connWriter{Conn: rc}
	var served sync.WaitGroup
	served.Go(func() { d.server.NewConn(rc, d.out).Serve(t.Context()) })
	t.Cleanup(func() { client.Close(); served.Wait() })
	return d
}

// connectedClient returns a testClient that has completed an OPTIONS request.
func connectedClient(t *testing.T) *testClient {
	t.Helper()
	d := newTestClient(t, zap.NewNop(), formatRequest("OPTIONS", cam, "CSeq: 1"))
	d.readResponse()
	return d
}

// readResponse reads the next response. Its Code is 0 if the connection was closed instead.
func (d *testClient) readResponse() *wire.Response {
	d.t.Helper()
	d.client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports it
	m, err := d.in.Next()
	if ne := net.Error(nil); err != nil && asTimeout(err, &ne) {
		d.t.Fatalf("no response: %v", err)
	}
	if res, ok := m.(*wire.Response); ok {
		return res
	}
	return &wire.Response{}
}

// roundTrip sends raw request text and returns the first response.
func (d *testClient) roundTrip(request string) *wire.Response {
	d.t.Helper()
	io.WriteString(d.client, request) //nolint:errcheck // the response shows it
	return d.readResponse()
}

// formatRequest returns the text of a request.
func formatRequest(method, url string, headers ...string) string {
	return method + " " + url + " RTSP/1.0\r\n" + strings.Join(append(headers, "\r\n"), "\r\n")
}

// numberedRequest is like formatRequest, and adds CSeq n.
func numberedRequest(n int, method, url string, headers ...string) string {
	return formatRequest(method, url, append([]string{fmt.Sprint("CSeq: ", n)}, headers...)...)
}

const (
	cam     = "rtsp://edge/cam"
	overTCP = "Transport: RTP/AVP/TCP;unicast;interleaved=0-1"
)
