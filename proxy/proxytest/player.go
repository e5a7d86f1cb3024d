package proxytest

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/wire"
)

// OverTCP is the Transport of a first track on channels 0 and 1.
const OverTCP = "RTP/AVP/TCP;unicast;interleaved=0-1"

// A Player speaks RTSP by hand over one connection, so that a test sees what libraries hide. It
// fails its test by what it did not expect. One goroutine may use it at a time.
type Player struct {
	T       testing.TB
	Conn    net.Conn
	In      *wire.Reader
	URL     string // of the stream
	Session string // sent with each request, once there is one
	CSeq    int    // of the latest request

	Frames [][]byte       // interleaved frames that came before answers: channel and payload
	Asked  []wire.Request // by the other side, likewise
	Texts  strings.Builder
}

// Dial returns a player of rtsp://host:port/path on a connection that lasts as long as the test.
// from is the address that it comes from, if given.
func Dial(t testing.TB, url string, from ...string) *Player {
	t.Helper()
	d := net.Dialer{Timeout: Timeout}
	for _, ip := range from {
		d.LocalAddr = &net.TCPAddr{IP: net.ParseIP(ip)}
	}
	addr, _, _ := strings.Cut(strings.TrimPrefix(url, "rtsp://"), "/")
	c, err := d.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return NewPlayer(t, c, url)
}

// NewPlayer returns a player on a connection, which it closes when the test ends.
func NewPlayer(t testing.TB, c net.Conn, url string) *Player {
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(5 * timeoutOf(t))) //nolint:errcheck // the read says it
	return &Player{T: t, Conn: c, In: wire.NewReader(bufio.NewReaderSize(c, 128<<10)), URL: url}
}

// Write sends text as it is.
func (p *Player) Write(text string) {
	p.T.Helper()
	if _, err := p.Conn.Write([]byte(text)); err != nil {
		p.T.Fatal(err)
	}
}

// Send sends a request; header is names and values by turns. A URL that begins with a slash is
// below the stream's.
func (p *Player) Send(method, url string, header ...string) {
	p.T.Helper()
	if strings.HasPrefix(url, "/") || url == "" {
		url = p.URL + url
	}
	p.CSeq++
	req := wire.Request{Method: method, URL: url}
	req.Header.Add("CSeq", fmt.Sprint(p.CSeq))
	if p.Session != "" {
		req.Header.Add("Session", p.Session)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	p.Write(string(req.Append(nil)))
}

// Answer returns the next answer; what comes before it is kept.
func (p *Player) ReadResponse() *wire.Response {
	p.T.Helper()
	res, err := p.TryReadResponse()
	if err != nil {
		p.T.Fatalf("request %d is not answered: %v", p.CSeq, err)
	}
	return res
}

// NextAnswer is Answer for a connection that may end instead: then it says how.
func (p *Player) TryReadResponse() (*wire.Response, error) {
	for {
		m, err := p.In.Next()
		if err != nil {
			return nil, err
		}
		switch m := m.(type) {
		case *wire.Response:
			p.Texts.Write(m.Raw)
			return m, nil
		case *wire.Request:
			p.Texts.Write(m.Raw)
			p.Asked = append(p.Asked, *m)
		case *wire.Frame:
			p.saveFrame(m)
		}
	}
}

// Try sends a request and returns its answer, whatever the code. It is nil if the connection ends instead.
func (p *Player) Try(method, url string, header ...string) *wire.Response {
	p.T.Helper()
	p.Send(method, url, header...)
	res, _ := p.TryReadResponse() // nil says enough
	return res
}

func (p *Player) saveFrame(f *wire.Frame) {
	p.Frames = append(p.Frames, append([]byte{f.Channel}, f.Payload...))
}

// Frame returns the next interleaved frame: its channel, and its payload.
func (p *Player) Frame() (channel byte, payload []byte) {
	p.T.Helper()
	for len(p.Frames) == 0 {
		m, err := p.In.Next()
		if err != nil {
			p.T.Fatalf("instead of media: %v", err)
		}
		if f, ok := m.(*wire.Frame); ok {
			p.saveFrame(f)
		}
	}
	f := p.Frames[0]
	p.Frames = p.Frames[1:]
	return f[0], f[1:]
}

// WantFrame fails the test unless this is the next frame.
func (p *Player) WantFrame(channel byte, payload []byte) {
	p.T.Helper()
	if ch, got := p.Frame(); ch != channel || !bytes.Equal(got, payload) {
		p.T.Fatalf("frame of %d bytes on channel %d (%.20x), want %d on %d (%.20x)", len(got), ch, got, len(payload), channel, payload)
	}
}

// Ask sends a request and fails the test unless it is answered with this code.
func (p *Player) Request(want int, method, url string, header ...string) *wire.Response {
	p.T.Helper()
	p.Send(method, url, header...)
	return p.WantStatus(want)
}

// Want is the answer to the latest request.
func (p *Player) WantStatus(code int) *wire.Response {
	p.T.Helper()
	res := p.ReadResponse()
	if res.Code != code {
		p.T.Fatalf("answered %d %s, want %d", res.Code, res.Phrase, code)
	}
	if got, want := res.Header.Get("CSeq"), fmt.Sprint(p.CSeq); got != want {
		p.T.Fatalf("answer %d has CSeq %q, want %q", res.Code, got, want)
	}
	return res
}

// SetUp notes the session of an answer to SETUP.
func (p *Player) SaveSession(res *wire.Response) *wire.Response {
	p.Session, _, _ = strings.Cut(res.Header.Get("Session"), ";")
	return res
}

// Watch plays the first track of a stream from its begin, over TCP.
func (p *Player) Watch() *Player {
	p.T.Helper()
	p.watch(1)
	return p
}

// WatchBoth plays two tracks likewise, the second one on channels 2 and 3.
func (p *Player) WatchBoth() *Player {
	p.T.Helper()
	p.watch(2)
	return p
}

func (p *Player) watch(tracks int) {
	p.T.Helper()
	p.Request(200, "DESCRIBE", "")
	for i := range tracks {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport", fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	p.Request(200, "PLAY", "", "Range", "npt=0-")
}

// Play plays the first track by a Transport, with more in each header.
func (p *Player) Play(transport string, header ...string) {
	p.T.Helper()
	p.Request(200, "DESCRIBE", "", header...)
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", append([]string{"Transport", transport}, header...)...))
	p.Request(200, "PLAY", "", header...)
}

// WantPacket fails the test unless the next frame is an RTP packet of the first track that is
// numbered so. It returns the packet.
func (p *Player) WantPacket(ssrc uint32, seq uint16) []byte {
	p.T.Helper()
	ch, pkt := p.Frame()
	if ch != 0 || !rtp.Valid(pkt) || rtp.SSRC(pkt) != ssrc || rtp.Seq(pkt) != seq {
		p.T.Fatalf("frame on channel %d: %x, want %08x number %d", ch, pkt, ssrc, seq)
	}
	return pkt
}

// WantEnd fails the test unless the connection ends; media and requests before the end are
// dropped.
func (p *Player) WantEnd() {
	p.T.Helper()
	for {
		m, err := p.In.Next()
		switch res, ok := m.(*wire.Response); {
		case ok:
			p.T.Fatalf("instead of the end: %d %s", res.Code, res.Phrase)
		case errors.Is(err, os.ErrDeadlineExceeded):
			p.T.Fatalf("the connection does not end: %v", err)
		case err != nil:
			return
		}
	}
}
