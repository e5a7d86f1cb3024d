package passthrough

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// Eight viewers and an origin send random valid and invalid messages. The relay must not crash, leak resources or
// deliver one viewer's data to another.
func TestRandomTraffic(t *testing.T) {
	f := newScriptedOrigin(t)
	up := &proxytest.Upstream{DialFunc: func(ctx context.Context, w proxy.DialRequest) (*proxy.Link, error) {
		c, err := (&net.Dialer{}).DialContext(ctx, "tcp", f.addr)
		if err != nil {
			return nil, err
		}
		return &proxy.Link{
			Conn: c, URL: &url.URL{Scheme: "rtsp", Host: f.addr, Path: w.Path}, Origin: f.addr, Fail: func(error) {},
		}, nil
	}}
	e := edgeWithUpstream(t, Options{UDP: "23000-23999", Timeout: 100 * time.Millisecond, FlushInterval: time.Millisecond,
		WriteTimeout: 200 * time.Millisecond}, "", up)
	go func() {
		for c := range f.links {
			go (&chaosPeer{t: t, c: c, r: rand.New(rand.NewPCG(3, rand.Uint64()))}).runOrigin()
		}
	}()
	ids := &sessionIDs{}
	var viewers sync.WaitGroup
	for viewer := range 8 {
		r := rand.New(rand.NewPCG(4, uint64(viewer)))
		viewers.Go(func() {
			for n := 0; n < 25 || n < 1000 && ids.any(r) == "nobody"; n++ {
				c, err := net.Dial("tcp", e.addr)
				if err != nil {
					t.Error(err)
					return
				}
				(&chaosPeer{t: t, c: c, r: r, mark: fmt.Sprintf("viewer%d-%03d", viewer, n), ids: ids,
					url: "rtsp://" + e.addr + "/cam"}).runViewer()
			}
		})
	}
	viewers.Wait()
	e.drain()
	e.stop()
	if len(ids.all) == 0 {
		t.Error("no viewer created a session")
	}
}

// sessionIDs collects the IDs of the interleaved sessions that viewers have received.
type sessionIDs struct {
	mu  sync.Mutex
	all []string
}

func (g *sessionIDs) add(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all = append(g.all, id)
}

func (g *sessionIDs) any(r *rand.Rand) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.all) == 0 {
		return "nobody"
	}
	return g.all[r.IntN(len(g.all))]
}

// A chaosPeer is a viewer or an origin that sends random RTSP traffic on one connection.
type chaosPeer struct {
	t    testing.TB
	c    net.Conn
	r    *rand.Rand
	mark string // identifies the viewer; included in every message

	ids *sessionIDs
	url string

	mu      sync.Mutex
	session string
	own     []string // all session IDs issued to this viewer
	foreign []string // CSeqs of requests that used another viewer's session
}

func (b *chaosPeer) pick(of ...string) string { return of[b.r.IntN(len(of))] }

func (b *chaosPeer) send(text string) bool {
	b.c.SetWriteDeadline(time.Now().Add(time.Second)) //nolint:errcheck // the write reports the error
	for len(text) > 0 {
		n := 1 + b.r.IntN(len(text))
		if _, err := b.c.Write([]byte(text[:n])); err != nil {
			return false
		}
		text = text[n:]
	}
	return true
}

func (b *chaosPeer) frame() string {
	return string(interleavedFrame(byte(b.r.IntN(4)), []byte(b.mark+strings.Repeat("x", b.r.IntN(3000)))))
}

// runViewer sends DESCRIBE and a dozen random messages, and then disconnects.
func (b *chaosPeer) runViewer() {
	active := make(chan struct{})
	b.c.SetReadDeadline(time.Now().Add(2 * time.Second)) //nolint:errcheck // the read reports the error
	go b.readLoop(active)
	defer func() {
		b.c.Close()
		<-active
	}()
	b.send("DESCRIBE " + b.url + " RTSP/1.0\r\nCSeq: 0\r\nX-Mark: " + b.mark + "\r\n\r\n")
	for n := range 12 {
		if !b.send(b.request(n + 1)) {
			return
		}
		<-time.After(time.Duration(b.r.IntN(4)) * time.Millisecond) // pipeline some of the requests
	}
}

// request returns the viewer's next random message.
func (b *chaosPeer) request(n int) string {
	b.mu.Lock()
	id := b.session
	b.mu.Unlock()
	cseq := fmt.Sprint(n)
	switch b.r.IntN(24) {
	case 0:
		return b.pick("\r\n", "$", "RTSP/1.0 200 OK\r\n\r\n", "PLAY\r\n\r\n", "X y RTSP/2.0\r\n\r\n", "\x00\xff\r\n")
	case 1, 2, 3:
		return b.frame()
	case 4:
		return b.foreignRequest(cseq)
	case 5:
		return b.pick("RTSP/1.0 200 OK\r\nCSeq: 1\r\nX-Mark: "+b.mark+"\r\n\r\n", "RTSP/1.0 404\r\n\r\n")
	}
	method := b.pick("SETUP", "SETUP", "SETUP", "PLAY", "PLAY", "PAUSE", "GET_PARAMETER", "OPTIONS", "DESCRIBE",
		"TEARDOWN", "RECORD", "BABBLE")
	url := b.url + b.pick("", "", "/", "/trackID=0", "/../x")
	out := method + " " + url + " RTSP/1.0\r\nCSeq: " + cseq + "\r\nX-Mark: " + b.mark + "\r\n"
	if id != "" && b.r.IntN(8) > 0 {
		out += "Session: " + id + "\r\n"
	}
	if method == "SETUP" {
		out += "Transport: " + b.pick(overTCP, "RTP/AVP/TCP;unicast", "RTP/AVP/TCP;unicast;interleaved=2-3",
			"RTP/AVP;unicast;client_port=5000-5001", "x") + "\r\n"
	}
	switch b.r.IntN(12) {
	case 0:
		out += "Content-Length: 4\r\n\r\nbody"
	case 1:
		out += b.pick("Content-Length: 1\r\nContent-Length: 2\r\n", "Proxy-Require: x\r\n",
			"X-Fold:\r\n folded\r\n") + "\r\n"
	default:
		out += "\r\n"
	}
	return out
}

// foreignRequest returns a request for a session that may belong to another viewer.
func (b *chaosPeer) foreignRequest(cseq string) string {
	id := b.ids.any(b.r)
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.own, id) {
		b.foreign = append(b.foreign, cseq)
	}
	return b.pick("PLAY", "TEARDOWN", "PAUSE") + " " + b.url + " RTSP/1.0\r\nCSeq: " + cseq + "\r\nX-Mark: " + b.mark +
		"\r\nSession: " + id + "\r\n\r\n"
}

// readLoop reads from the edge and checks that every message is meant for this viewer.
func (b *chaosPeer) readLoop(active chan<- struct{}) {
	defer close(active)
	in := wire.NewReader(bufio.NewReader(b.c))
	for {
		m, err := in.Next()
		if err != nil {
			return
		}
		switch m := m.(type) {
		case *wire.Frame:
			if !strings.HasPrefix(string(m.Payload), b.mark) {
				b.t.Errorf("%s is sent %.20q", b.mark, m.Payload)
			}
		case *wire.Request:
			b.checkMark(m.Header)
		case *wire.Response:
			b.checkMark(m.Header)
			b.note(m)
		}
	}
}

func (b *chaosPeer) checkMark(h wire.Header) {
	if got := h.Get("X-Mark"); got != "" && got != b.mark {
		b.t.Errorf("%s received a message for %s", b.mark, got)
	}
}

func (b *chaosPeer) note(res *wire.Response) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if res.Code == 200 && slices.Contains(b.foreign, res.Header.Get("CSeq")) {
		b.t.Errorf("%s uses another's session", b.mark)
	}
	id, _, _ := parseSession(res.Header.Get("Session"))
	if id == "" || res.Code != 200 {
		return
	}
	if id != b.session && strings.Contains(res.Header.Get("Transport"), "/TCP") {
		defer b.ids.add(id)
	}
	b.session, b.own = id, append(b.own, id)
}

// runOrigin serves one connection as an unreliable origin.
func (b *chaosPeer) runOrigin() {
	defer b.c.Close()
	b.c.SetReadDeadline(time.Now().Add(proxytest.Timeout)) //nolint:errcheck // the read reports the error
	in := wire.NewReader(bufio.NewReader(b.c))
	for {
		m, err := in.Next()
		if err != nil {
			return
		}
		if f, ok := m.(*wire.Frame); ok && !strings.HasPrefix(string(f.Payload), b.mark) {
			b.t.Errorf("%s's origin received %.20q", b.mark, f.Payload)
		}
		req, ok := m.(*wire.Request)
		if !ok {
			continue
		}
		if got := req.Header.Get("X-Mark"); got != "" {
			if b.mark != "" && got != b.mark {
				b.t.Errorf("the connection for %s carried a request from %s", b.mark, got)
			}
			b.mark = got
		}
		if !b.reply(req) {
			return
		}
	}
}

// reply responds to a request, occasionally with a fault. It returns false to close the connection.
func (b *chaosPeer) reply(req *wire.Request) bool {
	head := "\r\nX-Mark: " + b.mark + "\r\nCSeq: " + req.Header.Get("CSeq") + "\r\n"
	switch b.r.IntN(40) {
	case 0:
		return false
	case 1:
		b.c.(*net.TCPConn).SetLinger(0) //nolint:errcheck // only turns the close into a reset
		return false
	case 2:
		return b.send("RTSP/1.0 100 Continue\r\n\r\nRTSP/1.0 200 OK\r\nCSeq: 777\r\n\r\nRTSP/1.0 200 OK\r\n\r\n")
	case 3:
		return b.send(b.pick("nonsense\r\n", "HTTP/1.0 200 OK\r\n\r\n"))
	case 4:
		return true // send no response
	case 5:
		return b.send("RTSP/1.0 " + b.pick("404 No", "454 Gone", "401 Who",
			"302 There\r\nLocation: rtsp://127.0.0.1:1/x", "500") + head + "\r\n")
	case 6:
		b.send("GET_PARAMETER * RTSP/1.0\r\nX-Mark: " + b.mark + "\r\nCSeq: 5\r\nSession: 1\r\n\r\n")
	}
	for range b.r.IntN(4) {
		b.send(b.frame())
	}
	switch req.Method {
	case "DESCRIBE":
		body := liveSDP(2)
		head += "Content-Type: application/sdp\r\nContent-Length: " + fmt.Sprint(len(body)) + "\r\n\r\n" + body
		return b.send("RTSP/1.0 200 OK" + head)
	case "SETUP":
		head += "Session: " + b.pick("1", "1", "1", "2") + "\r\nTransport: " + req.Header.Get("Transport") + "\r\n"
	}
	return b.send("RTSP/1.0 200 OK" + head + "\r\n")
}
