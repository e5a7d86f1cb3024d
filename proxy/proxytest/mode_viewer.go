package proxytest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

const describe = "DESCRIBE rtsp://edge.example/%s RTSP/1.0\r\nCSeq: 7\r\nAccept: application/sdp\r\nUser-Agent: " +
	"proxytest\r\n\r\n"

// An rtspViewer is a Player connected to the mode under test.
type rtspViewer struct {
	*Player
	fixture *modeFixture
	served  *proxy.RTSPConn
	cancel  context.CancelFunc // cancels ServeRTSP's context
	done    chan string        // receives ServeRTSP's panic, or ""
}

// connect connects a viewer whose first request is a DESCRIBE of path.
func (f *modeFixture) connect(path string) *rtspViewer {
	f.t.Helper()
	client, c := RTSPConn(f.t, fmt.Sprintf(describe, path))
	ctx, cancel := context.WithCancel(context.Background())
	f.t.Cleanup(cancel) // in case the test fails early
	w := &rtspViewer{
		Player: NewPlayer(f.t, client, "rtsp://edge.example/"+path), fixture: f, served: c, cancel: cancel,
		done: make(chan string, 1),
	}
	w.CSeq = 7
	go serveRTSP(ctx, f.mode, c, w.done)
	return w
}

func serveRTSP(ctx context.Context, h proxy.Handler, c *proxy.RTSPConn, done chan<- string) {
	defer func() { done <- describePanic(recover()) }()
	h.ServeRTSP(ctx, c)
}

// expectEnd fails the test unless ServeRTSP returns and has closed the connection.
func (v *rtspViewer) expectEnd(after string) {
	t := v.T
	t.Helper()
	select {
	case p := <-v.done:
		if p != "" {
			t.Errorf("ServeRTSP panics: %s", p)
		}
	case <-time.After(timeoutOf(t)):
		t.Fatalf("ServeRTSP still blocks %v after %s", timeoutOf(t), after)
	}
	if !v.served.Conn.(*replayConn).closed.Load() {
		t.Errorf("ServeRTSP has returned after %s, but the connection is open", after)
	}
	v.cancel()
	v.Conn.Close()
}

// response reads the response to the last request, and checks its CSeq.
func (v *rtspViewer) response() *wire.Response {
	v.T.Helper()
	res := v.ReadResponse()
	if got, want := res.Header.Get("CSeq"), fmt.Sprint(v.CSeq); got != want {
		v.T.Errorf("response %d has CSeq %q, want %q", res.Code, got, want)
	}
	return res
}

func (v *rtspViewer) request(method, url string, header ...string) *wire.Response {
	v.T.Helper()
	v.Send(method, url, header...)
	return v.response()
}

// expectRefusal fails the test unless the first request gets an error, or is passed to the next mode.
func (v *rtspViewer) expectRefusal() {
	t := v.T
	t.Helper()
	switch res := v.response(); {
	case res.Code == StatusNextHandler && len(v.fixture.next.RTSP()) > 0:
	case res.Code < 400:
		t.Errorf("DESCRIBE without an origin got %d %s, want 400 or more", res.Code, res.Phrase)
	}
}

// discard reads and drops one RTSP message. It closes done afterward, or when the connection ends.
func (v *rtspViewer) discard(done chan<- struct{}) {
	defer close(done)
	_, _ = v.In.Next()
}

// expectError reads until the connection ends, and fails the test on anything but error responses.
func (v *rtspViewer) expectError() {
	t := v.T
	t.Helper()
	for {
		m, err := v.In.Next()
		var timeout net.Error
		switch res, ok := m.(*wire.Response); {
		case errors.As(err, &timeout) && timeout.Timeout():
			t.Errorf("garbage neither gets a response nor ends the connection")
			return
		case err != nil:
			return
		case !ok || res.Code < 400:
			t.Errorf("garbage got %T %+v", m, m)
			return
		}
	}
}

// setup reads the DESCRIBE response and sets up the first track. It returns the last response's status code.
func (v *rtspViewer) setup() (url string, code int) {
	t := v.T
	t.Helper()
	res := v.response()
	if res.Code != 200 {
		return "", res.Code
	}
	s, err := sdp.Parse(res.Body)
	if err != nil {
		t.Fatalf("DESCRIBE got %q: %v", res.Body, err)
	}
	url = res.Header.Get("Content-Base")
	if url == "" {
		url = "rtsp://edge.example/cam"
	}
	track := s.Media[0].Control
	if !strings.Contains(track, "://") {
		track = strings.TrimSuffix(url, "/") + "/" + track
	}
	res = v.request("SETUP", track, "Transport", OverTCP)
	v.SaveSession(res)
	return url, res.Code
}

// expectMedia sends PLAY, and fails the test unless media arrives.
func (v *rtspViewer) expectMedia(url string) {
	t := v.T
	t.Helper()
	if res := v.request("PLAY", url); res.Code != 200 {
		t.Fatalf("PLAY got %d %s", res.Code, res.Phrase)
	}
	for {
		m, err := v.In.Next()
		if err != nil {
			t.Fatalf("nothing is played: %v", err)
		}
		if f, ok := m.(*wire.Frame); ok && f.Channel == 0 {
			return
		}
	}
}
