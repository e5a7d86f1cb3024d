package relay

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/rtp"
	"weir/proxy/wire"
)

// A fake is an origin whose every word a test says.
type scriptedOrigin struct {
	t     testing.TB
	addr  string
	links <-chan net.Conn
}

func newScriptedOrigin(t testing.TB) *scriptedOrigin {
	t.Helper()
	addr, links := proxytest.Listen(t, "127.0.0.1")
	return &scriptedOrigin{t: t, addr: addr, links: links}
}

func (f *scriptedOrigin) url() string { return "rtsp://" + f.addr }

// A fakeLink is one connection to a fake.
type scriptedConn struct {
	t      testing.TB
	c      net.Conn
	in     *wire.Reader
	frames [][]byte // that came before requests: channel and payload
}

// accept waits for the edge's next connection.
func (f *scriptedOrigin) accept() *scriptedConn {
	f.t.Helper()
	select {
	case c := <-f.links:
		f.t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(proxytest.Timeout))
		return &scriptedConn{t: f.t, c: c, in: wire.NewReader(bufio.NewReader(c))}
	case <-time.After(proxytest.Timeout):
		f.t.Fatal("nobody dials the origin")
		return nil
	}
}

// request returns the next request, of that method unless that is "".
func (l *scriptedConn) request(method string) *wire.Request {
	l.t.Helper()
	for {
		m, err := l.in.Next()
		if err != nil {
			l.t.Fatalf("the origin waits for %s: %v", method, err)
		}
		switch m := m.(type) {
		case *wire.Frame:
			l.frames = append(l.frames, append([]byte{m.Channel}, m.Payload...))
		case *wire.Request:
			if method != "" && m.Method != method {
				l.t.Fatalf("the origin is asked %s, want %s", m.Method, method)
			}
			return m
		default:
			l.t.Fatalf("the origin is sent %T", m)
		}
	}
}

// frame returns the next frame: channel and payload.
func (l *scriptedConn) frame() []byte {
	l.t.Helper()
	if len(l.frames) == 0 {
		m, err := l.in.Next()
		f, ok := m.(*wire.Frame)
		if !ok {
			l.t.Fatalf("the origin waits for a frame: %T, %v", m, err)
		}
		return append([]byte{f.Channel}, f.Payload...)
	}
	f := l.frames[0]
	l.frames = l.frames[1:]
	return f
}

// response returns the answer to a request of the origin's own.
func (l *scriptedConn) response() *wire.Response {
	l.t.Helper()
	m, err := l.in.Next()
	res, ok := m.(*wire.Response)
	if !ok {
		l.t.Fatalf("the origin waits for an answer: %T, %v", m, err)
	}
	return res
}

func (l *scriptedConn) write(b []byte) {
	l.t.Helper()
	if _, err := l.c.Write(b); err != nil {
		l.t.Fatalf("the origin writes: %v", err)
	}
}

// reply answers a request; header is names and values by turns.
func (l *scriptedConn) reply(req *wire.Request, code int, body string, header ...string) {
	l.t.Helper()
	res := wire.Response{Code: code, Phrase: "Said", Body: []byte(body)}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	for i := 0; i < len(header); i += 2 {
		res.Header.Add(header[i], header[i+1])
	}
	l.write(res.Append(nil))
}

// wantEnd waits until the edge has closed the connection; what comes before is
// dropped.
func (l *scriptedConn) wantEnd() {
	l.t.Helper()
	for {
		if _, err := l.in.Next(); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				l.t.Fatalf("the origin's connection does not end: %v", err)
			}
			return
		}
	}
}

// describe answers DESCRIBE with a description of some tracks.
func (l *scriptedConn) describe(tracks int) {
	l.t.Helper()
	l.reply(l.request("DESCRIBE"), 200, liveSDP(tracks), "Content-Type", "application/sdp")
}

func liveSDP(tracks int) string {
	var b strings.Builder
	b.WriteString("v=0\r\no=- 1 1 IN IP4 198.51.100.7\r\ns=x\r\nc=IN IP4 198.51.100.7\r\nt=0 0\r\n")
	for i := range tracks {
		fmt.Fprintf(&b, "m=video 0 RTP/AVP 96\r\nb=AS:100\r\na=rtpmap:96 H264/90000\r\na=control:trackID=%d\r\n", i)
	}
	return b.String()
}

// setup answers SETUP with a session, and the channels that are asked for.
func (l *scriptedConn) setup(session string) *wire.Request {
	l.t.Helper()
	req := l.request("SETUP")
	l.reply(req, 200, "", "Session", session, "Transport", req.Header.Get("Transport")+";ssrc=00000001")
	return req
}

// play answers PLAY.
func (l *scriptedConn) play() *wire.Request {
	l.t.Helper()
	req := l.request("PLAY")
	l.reply(req, 200, "", "Session", req.Header.Get("Session"))
	return req
}

// staged is a player and the origin's end of what he watches: one track, on
// channels 0 and 1 or the ports in offer.
func playOneTrack(e *edge, f *scriptedOrigin, path, offer string) (*player, *scriptedConn) {
	e.t.Helper()
	p := e.dial(path)
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.describe(1)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", offer)
	l.setup("77;timeout=60")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	return p, l
}

// firstOfTwo is a player who has set up the first of two tracks, and the origin's end.
func setUpFirstTrack(t testing.TB) (*player, *scriptedConn) {
	t.Helper()
	f := newScriptedOrigin(t)
	p := newEdge(t, testOptions, f.url()).dial("/cam")
	p.Send("DESCRIBE", "")
	l := f.accept()
	l.describe(2)
	p.WantStatus(200)
	p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=0-1")
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	return p, l
}

// rtpOf is an RTP packet of H.264: a picture that can be decoded (with its
// parameters or not), or one that needs those before it.
func rtpPacket(ssrc uint32, seq uint16, ts uint32, unit byte) []byte {
	b := []byte{0x80, 0x80 | 96}
	b = binary.BigEndian.AppendUint16(b, seq)
	b = binary.BigEndian.AppendUint32(b, ts)
	b = binary.BigEndian.AppendUint32(b, ssrc)
	return append(b, 0x60|unit, 1, 2, 3)
}

// Types of H.264's units.
const (
	nalSlice = 1
	nalIDR   = 5
)

// reportOf is a sender report.
func senderReport(ssrc uint32, at time.Time, ts uint32) []byte {
	return rtp.SenderReport{SSRC: ssrc, Time: at, RTP: ts, Packets: 7, Octets: 70}.Append(nil, "cam")
}

// watching is a player who plays the one track of a fake that may be left for
// another.
func playCamera(e *edge, f *scriptedOrigin, offer string) (*player, *scriptedConn) {
	e.t.Helper()
	return playOneTrack(e, f, "/cam", offer)
}

// takesOver has a fake take over the one track of a session, and returns the
// request to play, unless nothing is to.
func (f *scriptedOrigin) acceptFailover(plays bool) (*scriptedConn, string) {
	f.t.Helper()
	l := f.accept()
	l.describe(1)
	l.setup("88;timeout=60")
	if !plays {
		return l, ""
	}
	return l, string(l.play().Raw)
}

// stored is a description of a stream with an end.
func vodSDP(tracks int, length string) string {
	return strings.Replace(liveSDP(tracks), "t=0 0\r\n", fmt.Sprintf("t=0 0\r\na=range:npt=0-%s\r\n", length), 1)
}

// describeAs answers DESCRIBE with a description.
func (l *scriptedConn) describeAs(body string) {
	l.t.Helper()
	l.reply(l.request("DESCRIBE"), 200, body, "Content-Type", "application/sdp")
}

// playAs answers PLAY with a Range and the numbers that belong to it.
func (l *scriptedConn) playAs(from string, seq, ts int) string {
	l.t.Helper()
	req := l.request("PLAY")
	l.reply(req, 200, "", "Session", req.Header.Get("Session"), "Range", from, "RTP-Info", fmt.Sprintf("url=trackID=0;seq=%d;rtptime=%d", seq, ts))
	return req.Header.Get("Range")
}

// nobody fails the test if somebody dials.
func (f *scriptedOrigin) wantNoDial() {
	f.t.Helper()
	select {
	case c := <-f.links:
		c.Close()
		f.t.Error("somebody dials")
	default:
	}
}

// wantAt waits until the edge's only connection has its sessions at an origin.
func (e *edge) wantAt(f *scriptedOrigin) {
	e.t.Helper()
	proxytest.WaitFor(e.t, "the sessions have moved", func() bool {
		l := e.upstream()
		return l.link.Origin == f.addr && l.hasSessions()
	})
}

// isEnd reports whether a message is an RTCP packet that says that a track has
// ended.
func isBye(m any) bool {
	f, ok := m.(*wire.Frame)
	return ok && f.Channel%2 == 1 && rtp.HasBye(f.Payload)
}
