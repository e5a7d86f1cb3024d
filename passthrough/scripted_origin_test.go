package passthrough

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

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A scriptedOrigin is an RTSP server whose every response is written by the test.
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

// A scriptedConn is one connection to a scriptedOrigin.
type scriptedConn struct {
	t      testing.TB
	c      net.Conn
	in     *wire.Reader
	frames [][]byte // received while waiting for a request; channel byte, then payload
}

// accept waits for the next connection from the edge.
func (f *scriptedOrigin) accept() *scriptedConn {
	f.t.Helper()
	select {
	case c := <-f.links:
		f.t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(proxytest.Timeout))
		return &scriptedConn{t: f.t, c: c, in: wire.NewReader(bufio.NewReader(c))}
	case <-time.After(proxytest.Timeout):
		f.t.Fatal("the edge did not dial the origin")
		return nil
	}
}

// request returns the next request, which must have the given method unless that is empty.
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
				l.t.Fatalf("the origin received %s, want %s", m.Method, method)
			}
			return m
		default:
			l.t.Fatalf("the origin is sent %T", m)
		}
	}
}

// frame returns the next interleaved frame as its channel byte followed by the payload.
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

// response returns the response to a server-to-client request.
func (l *scriptedConn) response() *wire.Response {
	l.t.Helper()
	m, err := l.in.Next()
	res, ok := m.(*wire.Response)
	if !ok {
		l.t.Fatalf("the origin waits for a response: %T, %v", m, err)
	}
	return res
}

func (l *scriptedConn) write(b []byte) {
	l.t.Helper()
	if _, err := l.c.Write(b); err != nil {
		l.t.Fatalf("the origin writes: %v", err)
	}
}

// reply responds to req. header holds alternating names and values.
func (l *scriptedConn) reply(req *wire.Request, code int, body string, header ...string) {
	l.t.Helper()
	res := wire.Response{Code: code, Phrase: "Said", Body: []byte(body)}
	res.Header.Add("CSeq", req.Header.Get("CSeq"))
	for i := 0; i < len(header); i += 2 {
		res.Header.Add(header[i], header[i+1])
	}
	l.write(res.Append(nil))
}

// wantEnd discards all input until the edge closes the connection.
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

// describe responds to the next DESCRIBE with a live SDP that has the given number of tracks.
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

// setup responds to the next SETUP with the given session and the requested channels.
func (l *scriptedConn) setup(session string) *wire.Request {
	l.t.Helper()
	req := l.request("SETUP")
	l.reply(req, 200, "", "Session", session, "Transport", req.Header.Get("Transport")+";ssrc=00000001")
	return req
}

// play responds to the next PLAY with 200.
func (l *scriptedConn) play() *wire.Request {
	l.t.Helper()
	req := l.request("PLAY")
	l.reply(req, 200, "", "Session", req.Header.Get("Session"))
	return req
}

// playOneTrack plays one track with the given Transport offer, and returns the player and the origin's connection.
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

// setUpFirstTrack sets up the first of two tracks, and returns the player and the origin's connection.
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

// rtpPacket returns an H.264 RTP packet with one NAL unit of the given type.
func rtpPacket(ssrc uint32, seq uint16, ts uint32, unit byte) []byte {
	b := []byte{0x80, 0x80 | 96}
	b = binary.BigEndian.AppendUint16(b, seq)
	b = binary.BigEndian.AppendUint32(b, ts)
	b = binary.BigEndian.AppendUint32(b, ssrc)
	return append(b, 0x60|unit, 1, 2, 3)
}

// H.264 NAL unit types.
const (
	nalSlice = 1
	nalIDR   = 5
)

// senderReport returns an RTCP sender report followed by an SDES packet.
func senderReport(ssrc uint32, at time.Time, ts uint32) []byte {
	return rtp.SenderReport{SSRC: ssrc, Time: at, RTP: ts, Packets: 7, Octets: 70}.Append(nil, "cam")
}

// playCamera is playOneTrack for the path /cam.
func playCamera(e *edge, f *scriptedOrigin, offer string) (*player, *scriptedConn) {
	e.t.Helper()
	return playOneTrack(e, f, "/cam", offer)
}

// acceptFailover serves the DESCRIBE and SETUP of a failover with one track. If plays is true, it also serves the PLAY
// and returns that request's text.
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

// vodSDP returns the SDP of a VOD stream with the given duration in seconds.
func vodSDP(tracks int, length string) string {
	return strings.Replace(liveSDP(tracks), "t=0 0\r\n", fmt.Sprintf("t=0 0\r\na=range:npt=0-%s\r\n", length), 1)
}

// describeAs responds to the next DESCRIBE with the given SDP.
func (l *scriptedConn) describeAs(body string) {
	l.t.Helper()
	l.reply(l.request("DESCRIBE"), 200, body, "Content-Type", "application/sdp")
}

// playAs responds to the next PLAY with the given Range and RTP-Info values, and returns the requested Range.
func (l *scriptedConn) playAs(from string, seq, ts int) string {
	l.t.Helper()
	req := l.request("PLAY")
	l.reply(req, 200, "", "Session", req.Header.Get("Session"), "Range", from, "RTP-Info",
		fmt.Sprintf("url=trackID=0;seq=%d;rtptime=%d", seq, ts))
	return req.Header.Get("Range")
}

// wantNoDial fails the test if the origin has a connection waiting to be accepted.
func (f *scriptedOrigin) wantNoDial() {
	f.t.Helper()
	select {
	case c := <-f.links:
		c.Close()
		f.t.Error("unexpected dial")
	default:
	}
}

// wantAt waits until the sessions of the edge's only connection have moved to f.
func (e *edge) wantAt(f *scriptedOrigin) {
	e.t.Helper()
	proxytest.WaitFor(e.t, "the sessions have moved", func() bool {
		l := e.upstream()
		return l.link.Origin == f.addr && l.hasSessions()
	})
}
