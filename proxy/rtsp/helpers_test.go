package rtsp

import (
	"bufio"
	"context"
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
	"weir/proxy/proxytest"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// A film is a stream of two tracks.
type film struct {
	path string
	sdp  *sdp.Session
}

func (f *film) Path() string                                     { return f.path }
func (f *film) Media() []sdp.Media                               { return f.sdp.Media }
func (f *film) Describe(*proxy.Viewer) (b []byte, h wire.Header) { return []byte("v=0\r\n"), h }
func (f *film) SSRC(track int) uint32                            { return uint32(track) }
func (f *film) Datagrams() bool                                  { return true }

// A cinema has films, by path.
type cinema struct {
	films     map[string]*film
	described atomic.Int64 // how often it was asked for one
}

const twoTracks = "v=0\r\nm=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\nm=audio 0 RTP/AVP 0\r\n"

func newCinema(t testing.TB, paths ...string) *cinema {
	t.Helper()
	s, err := sdp.Parse([]byte(twoTracks))
	if err != nil {
		t.Fatal(err)
	}
	u := &cinema{films: map[string]*film{}}
	for _, p := range paths {
		u.films[p] = &film{p, s}
	}
	return u
}

// Describe implements User.
func (u *cinema) Describe(_ context.Context, _ *Conn, v *proxy.Viewer) (Stream, error) {
	u.described.Add(1)
	f := u.films[v.Path]
	if f == nil {
		return nil, ErrOtherMode
	}
	return f, nil
}

// SetUp implements User.
func (u *cinema) SetUp(_ context.Context, s *Session, _ Track) error {
	if s.Player == nil {
		s.Player = &projector{}
	}
	return nil
}

// A projector plays nothing, and remembers how it ended.
type projector struct {
	mu   sync.Mutex
	over string
}

func (p *projector) Play(_ context.Context, c *Conn, _ *wire.Request, ok func(NPTRange, []TrackStart) []byte) error {
	c.Out.Write(ok(NPTRange{}, []TrackStart{{Known: true, Seq: 7, Timestamp: 9}, {}})) //nolint:errcheck // the viewer finds out
	return nil
}
func (*projector) Pause()            {}
func (*projector) Heard([]byte) bool { return true }
func (p *projector) End(reason string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.over += reason
}

// ended is why it was ended, "" if it was not.
func (p *projector) ended() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.over
}

// An outlet writes to a connection, and counts frames.
type outlet struct {
	net.Conn
	frames atomic.Int64
}

// Finish implements Out.
func (*outlet) Finish() {}

// Frame implements Out.
func (o *outlet) Frame(*wire.Frame) { o.frames.Add(1) }

// A door is a viewer's connection to a server that has /cam.
type door struct {
	t      *testing.T
	server *Server
	user   *cinema
	gate   *proxytest.Gate
	out    *outlet
	client net.Conn
	in     *wire.Reader
}

// newDoor lets a viewer in who has sent a request, whose answer comes first.
func newDoor(t *testing.T, log *zap.Logger, first string) *door {
	t.Helper()
	d := &door{t: t, server: New(), user: newCinema(t, "/cam"), gate: &proxytest.Gate{}}
	d.server.User, d.server.Gate, d.server.Log = d.user, d.gate, log
	d.server.Refused, d.server.Garbled = func(proxy.Reason) {}, func() {}
	client, rc := proxytest.RTSPConn(t, first)
	d.client, d.in, d.out = client, wire.NewReader(bufio.NewReader(client)), &outlet{Conn: rc}
	var served sync.WaitGroup
	served.Go(func() { d.server.NewConn(rc, d.out).Serve(t.Context()) })
	t.Cleanup(func() { client.Close(); served.Wait() })
	return d
}

// usual is a door that has answered OPTIONS.
func usual(t *testing.T) *door {
	t.Helper()
	d := newDoor(t, zap.NewNop(), ask("OPTIONS", cam, "CSeq: 1"))
	d.answer()
	return d
}

// answer reads an answer; one of code 0 if the connection has ended instead.
func (d *door) answer() *wire.Response {
	d.t.Helper()
	d.client.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read says it
	m, err := d.in.Next()
	if ne := net.Error(nil); err != nil && asTimeout(err, &ne) {
		d.t.Fatalf("no answer: %v", err)
	}
	if res, ok := m.(*wire.Response); ok {
		return res
	}
	return &wire.Response{}
}

// asks sends requests in text and returns the answer to the first.
func (d *door) asks(request string) *wire.Response {
	d.t.Helper()
	io.WriteString(d.client, request) //nolint:errcheck // the answer shows it
	return d.answer()
}

// ask is a request in text.
func ask(method, url string, fields ...string) string {
	return method + " " + url + " RTSP/1.0\r\n" + strings.Join(append(fields, "\r\n"), "\r\n")
}

// numbered is ask with a CSeq.
func numbered(n int, method, url string, fields ...string) string {
	return ask(method, url, append([]string{fmt.Sprint("CSeq: ", n)}, fields...)...)
}

const (
	cam     = "rtsp://edge/cam"
	overTCP = "Transport: RTP/AVP/TCP;unicast;interleaved=0-1"
)
