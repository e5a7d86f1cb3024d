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

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
)

// OverTCP is the Transport header for a track on interleaved channels 0 and 1.
const OverTCP = "RTP/AVP/TCP;unicast;interleaved=0-1"

// A Player is a low-level RTSP client on one connection, which exposes what client libraries hide. Unexpected responses
// fail the test. It is not safe for concurrent use.
type Player struct {
	T       testing.TB
	Conn    net.Conn
	In      *wire.Reader
	URL     string // the stream's URL
	Session string // sent with each request, if set
	CSeq    int    // sequence number of the last request

	Frames [][]byte       // interleaved frames received before a response: channel, then payload
	Asked  []wire.Request // requests from the server received before a response
	Texts  strings.Builder
}

// Dial connects a Player to rtsp://host:port/path until the test ends. from optionally sets the source IP address.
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

// NewPlayer returns a Player on c, and closes c when the test ends.
func NewPlayer(t testing.TB, c net.Conn, url string) *Player {
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(5 * timeoutOf(t))) //nolint:errcheck // the read reports it
	return &Player{T: t, Conn: c, In: wire.NewReader(bufio.NewReaderSize(c, 128<<10)), URL: url}
}

// Write sends raw text.
func (p *Player) Write(text string) {
	p.T.Helper()
	if _, err := p.Conn.Write([]byte(text)); err != nil {
		p.T.Fatal(err)
	}
}

// Send sends a request. header alternates names and values. A url that is empty or starts with a slash is appended to
// p.URL.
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

// ReadResponse returns the next response. It saves frames and requests that arrive first.
func (p *Player) ReadResponse() *wire.Response {
	p.T.Helper()
	res, err := p.TryReadResponse()
	if err != nil {
		p.T.Fatalf("request %d got no response: %v", p.CSeq, err)
	}
	return res
}

// TryReadResponse is like ReadResponse, but returns an error if the connection ends.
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

// Try sends a request and returns the response with any status, or nil if the connection ends.
func (p *Player) Try(method, url string, header ...string) *wire.Response {
	p.T.Helper()
	p.Send(method, url, header...)
	res, _ := p.TryReadResponse() // reported as nil
	return res
}

func (p *Player) saveFrame(f *wire.Frame) {
	p.Frames = append(p.Frames, append([]byte{f.Channel}, f.Payload...))
}

// Frame returns the channel and payload of the next interleaved frame.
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

// WantFrame fails the test unless the next frame has this channel and payload.
func (p *Player) WantFrame(channel byte, payload []byte) {
	p.T.Helper()
	if ch, got := p.Frame(); ch != channel || !bytes.Equal(got, payload) {
		p.T.Fatalf("frame of %d bytes on channel %d (%.20x), want %d on %d (%.20x)", len(got), ch, got, len(payload),
			channel, payload)
	}
}

// Request sends a request, and fails the test unless the response has the status want.
func (p *Player) Request(want int, method, url string, header ...string) *wire.Response {
	p.T.Helper()
	p.Send(method, url, header...)
	return p.WantStatus(want)
}

// WantStatus reads the response to the last request, and checks its status and CSeq.
func (p *Player) WantStatus(code int) *wire.Response {
	p.T.Helper()
	res := p.ReadResponse()
	if res.Code != code {
		p.T.Fatalf("got %d %s, want %d", res.Code, res.Phrase, code)
	}
	if got, want := res.Header.Get("CSeq"), fmt.Sprint(p.CSeq); got != want {
		p.T.Fatalf("response %d has CSeq %q, want %q", res.Code, got, want)
	}
	return res
}

// SaveSession stores the session ID from a SETUP response, and returns res.
func (p *Player) SaveSession(res *wire.Response) *wire.Response {
	p.Session, _, _ = strings.Cut(res.Header.Get("Session"), ";")
	return res
}

// Watch plays the first track over TCP, from the start.
func (p *Player) Watch() *Player {
	p.T.Helper()
	p.watch(1)
	return p
}

// WatchBoth is like Watch for two tracks. The second uses channels 2 and 3.
func (p *Player) WatchBoth() *Player {
	p.T.Helper()
	p.watch(2)
	return p
}

func (p *Player) watch(tracks int) {
	p.T.Helper()
	p.Request(200, "DESCRIBE", "")
	for i := range tracks {
		p.SaveSession(p.Request(200, "SETUP", fmt.Sprintf("/trackID=%d", i), "Transport",
			fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", 2*i, 2*i+1)))
	}
	p.Request(200, "PLAY", "", "Range", "npt=0-")
}

// Play plays the first track with the given Transport, and adds header to each request.
func (p *Player) Play(transport string, header ...string) {
	p.T.Helper()
	p.Request(200, "DESCRIBE", "", header...)
	p.SaveSession(p.Request(200, "SETUP", "/trackID=0", append([]string{"Transport", transport}, header...)...))
	p.Request(200, "PLAY", "", header...)
}

// WantPacket returns the next frame, which must be an RTP packet on channel 0 with this SSRC and sequence number.
func (p *Player) WantPacket(ssrc uint32, seq uint16) []byte {
	p.T.Helper()
	ch, pkt := p.Frame()
	if ch != 0 || !rtp.Valid(pkt) || rtp.SSRC(pkt) != ssrc || rtp.Seq(pkt) != seq {
		p.T.Fatalf("frame on channel %d: %x, want %08x number %d", ch, pkt, ssrc, seq)
	}
	return pkt
}

// WantEnd fails the test unless the connection ends without another response. It discards frames and requests.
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
