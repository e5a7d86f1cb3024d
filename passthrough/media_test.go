package passthrough

import (
	"bytes"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/wire"
)

// All frames arrive unchanged and in order, however TCP segments them and whatever messages lie between them.
func TestMediaUnchanged(t *testing.T) {
	for _, interval := range []time.Duration{0, 5 * time.Millisecond, 40 * time.Millisecond} {
		t.Run(interval.String(), func(t *testing.T) {
			o := testOptions
			o.FlushInterval = interval
			f := newScriptedOrigin(t)
			p, l := playOneTrack(newEdge(t, o, f.url()), f, "/cam", overTCP)
			r := rand.New(rand.NewPCG(1, uint64(interval)))
			var sent [][]byte
			var stream []byte
			for n := range 300 {
				payload := randomPayload(r, n)
				sent = append(sent, payload)
				stream = append(stream, interleavedFrame(byte(n%2), payload)...)
				switch r.IntN(8) {
				case 0:
					stream = append(stream, "\r\n"...)
				case 1:
					stream = append(stream, "RTSP/1.0 200 OK\r\nCSeq: nobody's\r\nContent-Length: 3\r\n\r\n$$$"...)
				case 2:
					stream = append(stream, interleavedFrame(9, payload)...) // a channel that was not set up
				}
			}
			go writeChunks(l.c, stream, r)
			for n, payload := range sent {
				p.WantFrame(byte(n%2), payload)
			}
		})
	}
}

// randomPayload returns a payload of typical packet size, or occasionally an empty or very large one.
func randomPayload(r *rand.Rand, n int) []byte {
	size := r.IntN(1500)
	switch n % 50 {
	case 7:
		size = 0
	case 20:
		size = 65535
	case 40:
		size = r.IntN(65536)
	}
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// writeChunks writes b in chunks of random size, and closes c.
func writeChunks(c net.Conn, b []byte, r *rand.Rand) {
	defer c.Close()
	for len(b) > 0 {
		n := min(len(b), 1+r.IntN(1<<r.IntN(18)))
		if _, err := c.Write(b[:n]); err != nil {
			return
		}
		b = b[n:]
	}
}

// The viewer keeps its channel numbers whichever the origin chooses, even if the origin swaps those of two tracks.
func TestMediaChannels(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=10-11")
	l := f.accept()
	l.reply(l.request("SETUP"), 200, "", "Session", "77", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	if got := p.SaveSession(p.WantStatus(200)).Header.Get("Transport"); got != "RTP/AVP/TCP;unicast;interleaved=10-11" {
		t.Errorf("Transport %s", got)
	}
	p.Send("SETUP", "/trackID=1", "Transport", "RTP/AVP/TCP;unicast;interleaved=2-3")
	req := l.request("SETUP")
	if got := req.Header.Get("Transport"); !strings.HasSuffix(got, "interleaved=0-1") {
		t.Errorf("the origin is offered %s, though 2 and 3 are taken there", got)
	}
	l.reply(req, 200, "", "Session", "77", "Transport", "RTP/AVP/TCP;unicast;interleaved=10-11")
	p.WantStatus(200)
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	l.write(bytes.Join([][]byte{
		interleavedFrame(2, []byte("a")), interleavedFrame(10, []byte("b")), interleavedFrame(3, []byte("c")),
		interleavedFrame(11, []byte("d")), interleavedFrame(0, []byte("e")), interleavedFrame(2, nil),
	}, nil))
	p.WantFrame(10, []byte("a"))
	p.WantFrame(2, []byte("b"))
	p.WantFrame(11, []byte("c"))
	p.WantFrame(3, []byte("d"))
	p.WantFrame(10, nil)

	p.Write(string(bytes.Join([][]byte{interleavedFrame(2, []byte("B")), interleavedFrame(99, []byte("?")),
		interleavedFrame(11, []byte("C"))}, nil)))
	for _, want := range []string{"\x0aB", "\x03C"} {
		if got := l.frame(); string(got) != want {
			t.Errorf("the origin received %q, want %q", got, want)
		}
	}
}

// A viewer that requests the same channels twice gets a free pair for the second track.
func TestMediaSameChannels(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("SETUP", "/trackID=1", "Transport", overTCP)
	l.setup("77")
	if got := p.WantStatus(200).Header.Get("Transport"); !strings.HasPrefix(got,
		"RTP/AVP/TCP;unicast;interleaved=2-3") {
		t.Errorf("Transport %s", got)
	}
}

// Interleaved data from the viewer reaches the origin only while the session is playing.
func TestMediaFromViewer(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p := e.dial("/cam")
	p.Send("SETUP", "/trackID=0", "Transport", overTCP)
	l := f.accept()
	l.setup("77")
	p.SaveSession(p.WantStatus(200))
	p.Write(string(interleavedFrame(1, []byte("before PLAY"))))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	speech := bytes.Repeat([]byte("hello"), 13000)
	p.Write(string(interleavedFrame(0, speech)))
	if got := l.frame(); got[0] != 0 || !bytes.Equal(got[1:], speech) {
		t.Errorf("the origin received %d bytes on %d", len(got)-1, got[0])
	}
	p.Write("PAUSE " + p.URL + " RTSP/1.0\r\nCSeq: 3\r\nSession: " + p.Session + "\r\n\r\n" +
		string(interleavedFrame(1, []byte("paused"))))
	l.reply(l.request("PAUSE"), 200, "")
	p.ReadResponse()
	p.CSeq = 3
	p.Send("GET_PARAMETER", "")
	l.reply(l.request("GET_PARAMETER"), 200, "")
	p.WantStatus(200)
	if len(l.frames) > 0 {
		t.Errorf("the origin received %q", l.frames)
	}
}

// After TEARDOWN the connection can carry a new session, and late frames of the old one are dropped.
func TestMediaAfterTeardown(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("TEARDOWN", "")
	req := l.request("TEARDOWN")
	l.write(interleavedFrame(0, []byte("last")))
	l.reply(req, 200, "")
	p.WantStatus(200)
	p.WantFrame(0, []byte("last"))
	l.write(interleavedFrame(0, []byte("too late")))
	p.Session = ""
	p.Send("SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP;unicast;interleaved=4-5")
	l.setup("78")
	p.SaveSession(p.WantStatus(200))
	p.Send("PLAY", "")
	l.play()
	p.WantStatus(200)
	l.write(interleavedFrame(4, []byte("new")))
	p.WantFrame(4, []byte("new"))
}

// When the origin disconnects, its last frame is delivered before the viewer is closed.
func TestMediaEnd(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	last := bytes.Repeat([]byte("x"), 60000)
	l.write(interleavedFrame(0, last))
	l.c.Close()
	p.WantFrame(0, last)
	p.WantEnd()
}

// Deriving a routing table does not modify the original.
func TestRoutes(t *testing.T) {
	s, other := &session{}, &session{}
	a := &track{session: s, viewerChannels: [2]int{4, 5}}
	a.source.Store(&originTrackRef{channels: [2]int{0, 1}})
	b := &track{session: other, viewerChannels: [2]int{6, 7}}
	b.source.Store(&originTrackRef{channels: [2]int{2, 3}})
	none := newInterleavedChannelMap()
	one := none.with(a)
	two := one.with(b)
	left := two.without(s)
	f := func(r *interleavedChannelMap, up4, up6 int16, down0, down2 *track) {
		t.Helper()
		if r.up[4] != up4 || r.up[6] != up6 || r.down[0].track != down0 || r.down[2].track != down2 {
			t.Errorf("up %d, %d, down %p, %p", r.up[4], r.up[6], r.down[0].track, r.down[2].track)
		}
	}
	f(none, -1, -1, nil, nil)
	f(one, 0, -1, a, nil)
	f(two, 0, 2, a, b)
	f(left, -1, 2, nil, b)
}

// A response body of the maximum size passes between media frames.
func TestMediaLargeMessage(t *testing.T) {
	f := newScriptedOrigin(t)
	e := newEdge(t, testOptions, f.url())
	p, l := playOneTrack(e, f, "/cam", overTCP)
	p.Send("GET_PARAMETER", "")
	req := l.request("GET_PARAMETER")
	l.write(interleavedFrame(0, []byte("before")))
	body := strings.Repeat("$", wire.MaxBody)
	l.reply(req, 200, body)
	l.write(interleavedFrame(0, []byte("behind")))
	if res := p.WantStatus(200); string(res.Body) != body {
		t.Errorf("body of %d bytes, want %d", len(res.Body), len(body))
	}
	p.WantFrame(0, []byte("before"))
	p.WantFrame(0, []byte("behind"))
}
